"""Reading one segment at the start: by its table of contents if it has one, and otherwise batch by batch.

This only finds out how far the file is valid.  recovery.py decides whether a missing part is a torn tail or corruption.
"""

from __future__ import annotations

import re

from crc32c import crc32c

from minirabbit.store.batch import FILE_HEADER, SPAN, promised_behind, whole_batches
from minirabbit.store.contents import Contents, read_table
from minirabbit.store.errors import LaterVersion

ANY_VERSION = re.compile(rb"minirabbit log \d+\n")


class Examined:
    """One segment as it was found.

    contents    what its whole batches say
    last_batch  the number of the last of them; 0 if there is none.  `before_last`: of the one before it
    promised    the last batch that was durable, according to this file
    end         where the whole batches end
    size        bytes in the file;  finished: a table of contents ends it
    checksum    the crc32c of the file up to `end`
    """

    def __init__(self, path: str, content: bytes) -> None:
        self.path = path
        self.size = len(content)
        self.finished = False
        self.last_batch = self.promised = self.before_last = 0
        self.last_place = 0  # where the last batch begins
        table = read_table(content)
        if table is not None and crc32c(memoryview(content)[: table[0].place]) == table[2]:
            batch, self.contents, _ = table
            self.finished = True
            self.last_batch = batch.number
            self.promised = batch.durable
            self.end = len(content)
            return
        self._read_batches(path, content)

    def _read_batches(self, path: str, content: bytes) -> None:
        """The segment has no valid table: take its batches one by one, up to the first that is not whole."""
        buffer = memoryview(content)
        if ANY_VERSION.match(content) and not content.startswith(FILE_HEADER):
            raise LaterVersion(
                path, 0, f"{path} was written by a later version of minirabbit, which has to be used from then on"
            )
        self.end = len(FILE_HEADER) if content.startswith(FILE_HEADER) else 0
        contents: Contents | None = None
        for batch in whole_batches(buffer, self.end) if self.end else ():
            if batch.notes_size and buffer[batch.notes_place] == SPAN:
                break  # a table without its last bytes
            if contents is None:
                contents = Contents(batch.first)
            contents.add_batch(batch, buffer)
            self.before_last, self.last_batch, self.promised = self.last_batch, batch.number, batch.durable
            self.last_place = batch.place
            self.end = batch.place + batch.size
        self.contents = contents or Contents(0)
        if self.end < self.size:
            self.promised = max(self.promised, promised_behind(content, self.end, self.last_batch))
        self.checksum = crc32c(buffer[: self.end])

    def cut(self, content: bytes) -> None:
        """Update the size and the checksum after the last batch was removed; `content` is what is left."""
        self.end = self.size = len(content)
        self.checksum = crc32c(content)
