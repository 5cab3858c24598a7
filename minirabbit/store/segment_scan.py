"""Reading one segment at the start: by its table of contents if it has one, and otherwise batch by batch.

This only finds out how far the file is valid.  recovery.py decides whether a missing part is a torn tail or corruption.
"""

import re

from crc32c import crc32c

from minirabbit.store.batch import FILE_HEADER, SPAN, guaranteed_behind, whole_batches
from minirabbit.store.contents import Contents, read_table
from minirabbit.store.errors import LaterVersion

ANY_VERSION = re.compile(rb"minirabbit log \d+\n")


class Examined:
    """One segment as it was found.

    contents          what its whole batches say
    last_batch        the number of the last of them; 0 if there is none
    before_last       the number of the one before it
    guaranteed_batch  the last batch that was durable, according to this file
    end               where the whole batches end
    size              bytes in the file
    finished          a table of contents ends the file
    checksum          the crc32c of the file up to `end`
    """

    def __init__(self, path: str, content: bytes) -> None:
        self.path = path
        self.size = len(content)
        self.finished = False
        self.last_batch = self.guaranteed_batch = self.before_last = 0
        self.last_batch_offset = 0  # where the last batch begins
        if not self._read_table(content):
            self._read_batches(path, content)

    def _read_table(self, content: bytes) -> bool:
        """Take the segment's table of contents.  Return False if there is none, or if the file does not match it."""
        table = read_table(content)
        if table is None:
            return False
        batch, contents, checksum = table
        if crc32c(memoryview(content)[: batch.offset]) != checksum:
            return False
        self.contents = contents
        self.finished = True
        self.last_batch = batch.number
        self.guaranteed_batch = batch.durable
        self.end = len(content)
        return True

    def _read_batches(self, path: str, content: bytes) -> None:
        """The segment has no valid table: take its batches one by one, up to the first that is not whole."""
        buffer = memoryview(content)
        has_header = content.startswith(FILE_HEADER)
        if not has_header and ANY_VERSION.match(content):
            raise LaterVersion(
                path, 0, f"{path} was written by a later version of minirabbit, which has to be used from then on"
            )

        self.end = len(FILE_HEADER) if has_header else 0
        batches = whole_batches(buffer, self.end) if has_header else ()
        contents: Contents | None = None
        for batch in batches:
            if batch.notes_size and buffer[batch.notes_offset] == SPAN:
                break  # a table without its last bytes
            if contents is None:
                contents = Contents(batch.first)
            contents.add_batch(batch, buffer)
            self.before_last = self.last_batch
            self.last_batch = batch.number
            self.guaranteed_batch = batch.durable
            self.last_batch_offset = batch.offset
            self.end = batch.offset + batch.size
        self.contents = contents or Contents(0)

        if self.end < self.size:  # a batch behind the broken place may prove that the broken one was durable
            self.guaranteed_batch = max(self.guaranteed_batch, guaranteed_behind(content, self.end, self.last_batch))
        self.checksum = crc32c(buffer[: self.end])

    def cut(self, content: bytes) -> None:
        """Update the size and the checksum after the last batch was removed; `content` is what is left."""
        self.end = self.size = len(content)
        self.checksum = crc32c(content)
