"""The result of lcs.py for long strings, whose table would take a minute and gigabytes.

Along a row of that table, the length either stays or rises by one.  So a row fits into an integer, with one bit for each
byte of the right string, and a few operations on that integer compute the whole next row.
"""

from miniredis.values.lcs import Run


def lcs_by_bits(left: bytes, right: bytes) -> tuple[bytes, list[Run]]:
    """Return what `lcs_walk` returns: the subsequence, and its runs with the last one first."""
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
