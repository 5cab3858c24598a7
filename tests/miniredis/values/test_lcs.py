"""The rows of bits against the table that Redis fills cell by cell."""

from random import Random

from miniredis.values.lcs import Run, longest_common_subsequence


def lcs_lengths(left: bytes, right: bytes) -> list[list[int]]:
    """Return a table in which [i][j] is the length of the longest common subsequence of left[:i] and right[:j]."""
    table = [[0] * (len(right) + 1)]
    for byte in left:
        above = table[-1]
        row = [0]
        for column, other in enumerate(right):
            if byte == other:  # this byte extends the subsequence of the two shorter prefixes
                row.append(above[column] + 1)
            else:  # drop the last byte of one prefix, whichever leaves more
                row.append(max(above[column + 1], row[column]))
        table.append(row)
    return table


def lcs_walk(left: bytes, right: bytes, table: list[list[int]]) -> tuple[bytes, list[Run]]:
    """Walk backwards through the table of `lcs_lengths`.  Return the subsequence, and its runs with the last one first."""
    text = bytearray()
    runs: list[Run] = []
    i = len(left)
    j = len(right)
    while i and j:
        if left[i - 1] == right[j - 1]:
            # A run ends here.  Follow it to its start.
            left_end = i - 1
            right_end = j - 1
            while i and j and left[i - 1] == right[j - 1]:
                i -= 1
                j -= 1
                text.append(left[i])
            runs.append((i, left_end, j, right_end))
        elif table[i - 1][j] > table[i][j - 1]:  # go towards the longer subsequence
            i -= 1
        else:
            j -= 1
    return bytes(reversed(text)), runs


def test_rows_of_bits_give_the_same_subsequence_and_runs_as_the_table():
    random = Random(1)
    for _ in range(300):
        left, right = (bytes(random.choices(b"01\xff", k=random.randrange(35))) for _ in range(2))
        assert longest_common_subsequence(left, right) == lcs_walk(left, right, lcs_lengths(left, right))
