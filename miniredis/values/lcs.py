"""The longest common subsequence of two strings, by dynamic programming.  Source: Redis 7.2 `t_string.c`, lcsCommand."""


def lcs_lengths(left: bytes, right: bytes) -> list[list[int]]:
    """Return a table in which [i][j] is the length of the longest common subsequence of left[:i] and right[:j]."""
    table = [[0] * (len(right) + 1)]
    for byte in left:
        above = table[-1]
        row = [0]
        for column, other in enumerate(right):
            row.append(above[column] + 1 if byte == other else max(above[column + 1], row[column]))
        table.append(row)
    return table


def lcs_walk(left: bytes, right: bytes, table: list[list[int]]) -> tuple[bytes, list[tuple[int, int, int, int]]]:
    """Return the subsequence, and its runs as (start, end, start, end) in both strings, the last run first."""
    text = bytearray()
    runs: list[tuple[int, int, int, int]] = []
    at = len(left)
    to = len(right)
    run: tuple[int, int, int, int] | None = None
    while at and to:
        if left[at - 1] == right[to - 1]:
            text.append(left[at - 1])
            at = at - 1
            to = to - 1
            if run is not None and run[0] == at + 1 and run[2] == to + 1:
                run = (at, run[1], to, run[3])
            else:
                if run is not None:
                    runs.append(run)
                run = (at, at, to, to)
        elif table[at - 1][to] > table[at][to - 1]:
            at -= 1
        else:
            to -= 1
    if run is not None:
        runs.append(run)
    return bytes(reversed(text)), runs
