"""The error for a corrupt packed structure.

The decoders (listpack, ziplist, ...) read from a blob, so they know only the offset in that blob.  The RDB reader turns
their error into an RdbError, which has the position in the file.
"""


class Corrupt(Exception):
    """A structure is invalid: `reason`, noticed `offset` bytes into it."""

    def __init__(self, reason: str, offset: int) -> None:
        super().__init__(f"{reason} (byte {offset} of the structure)")
        self.reason = reason
        self.offset = offset
