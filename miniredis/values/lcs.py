"""The longest common subsequence of two strings, by dynamic programming.

Imagine a table whose cell [i][j] is the length of the longest common subsequence of left[:i] and right[:j].  If these two
prefixes end in the same byte, the cell is one more than [i-1][j-1].  Otherwise it is the greater of [i-1][j] and [i][j-1].
A walk backwards from the last cell then finds the subsequence.

             b  a  c  b        rises
        a    0  1  1  1        0 1 0 0
        b    1  1  1  2        1 0 0 1
        c    1  1  2  2        1 0 1 0

Along a row, the length either stays or rises by one.  So a row is kept as an integer, with one bit for each byte of the
right string, and a few operations on that integer compute the whole next row.

Source: Redis 7.2 `t_string.c`, lcsCommand, which fills the table cell by cell.
"""

Run = tuple[int, int, int, int]
"""Consecutive bytes that both strings have: (left_start, left_end, right_start, right_end).  The ends are included."""


def longest_common_subsequence(left: bytes, right: bytes) -> tuple[bytes, list[Run]]:
    """Return the longest subsequence that both strings have, and its runs with the last one first."""
    if not right:
        return b"", []
    columns_of = {byte: _positions(byte, right) for byte in set(left)}
    all_columns = (1 << len(right)) - 1

    rises = [0]  # for each row, the columns in which the length rises
    for byte in left:
        flat = all_columns ^ rises[-1]
        matches = flat & columns_of[byte]
        # In each flat stretch, the first match becomes a rise.  The sum's carry removes the rise that ended the stretch.
        flat = (flat + matches) | (flat - matches)
        rises.append(all_columns & ~flat)

    # Walk backwards.  In each row, go left to a match or a rise, and then up.
    text = bytearray()
    runs: list[Run] = []
    columns_left = len(right)
    for i in reversed(range(len(left))):
        stops = (rises[i + 1] | columns_of[left[i]]) & ((1 << columns_left) - 1)
        if not stops:
            break
        columns_left = stops.bit_length()
        j = columns_left - 1
        if left[i] == right[j]:
            text.append(left[i])
            _add_match(runs, i, j)
            columns_left -= 1
    return bytes(reversed(text)), runs


def _positions(byte: int, text: bytes) -> int:
    """Return an integer whose bit j is set if text[j] is `byte`."""
    digit_of = bytearray(b"0" * 256)
    digit_of[byte] = ord("1")
    return int(text[::-1].translate(digit_of), 2)


def _add_match(runs: list[Run], i: int, j: int) -> None:
    """Extend the latest run backwards by the match of left[i] and right[j], or begin a new run."""
    if runs:
        left_start, left_end, right_start, right_end = runs[-1]
        if (left_start, right_start) == (i + 1, j + 1):
            runs[-1] = (i, left_end, j, right_end)
            return
    runs.append((i, i, j, j))
