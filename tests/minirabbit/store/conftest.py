"""A message log on a real disk, which a test can kill and open again."""

import asyncio

import pytest

from durable.real_disk import RealDisk
from minirabbit.message import Message
from minirabbit.store.definitions import Definitions
from minirabbit.store.message_log import MessageLog
from tests.waiting import eventually


def message(body: bytes = b"body", *, persistent: bool = True, header: bytes = b"header") -> Message:
    return Message(b"\0\5queue", header, body, persistent)


class Folder:
    """The files of one server, and its message log while it runs."""

    def __init__(self, path):
        self.path = path
        self.disk = RealDisk()
        self.errors, self.told, self.progress = [], [], []
        self.logs = []  # all that were opened; a killed one still has its timers

    def open(self, queues=(1, 2, 3), **options):
        """Start; returns the log.  `found` is what it recovered: for each queue the numbers of all messages in order."""
        self.definitions = Definitions(self.disk, str(self.path / "definitions"), on_broken=self.errors.append)
        self.log = MessageLog(
            self.disk,
            str(self.path / "messages"),
            self.definitions,
            later=asyncio.get_running_loop().call_later,
            on_broken=self.errors.append,
            progress=self.progress.append,
            **options,
        )
        self.logs.append(self.log)
        self.recovered = self.log.recover(queues)
        self.found = {
            queue: [number for numbers in recovered.numbers.values() for number in numbers]
            for queue, recovered in self.recovered.items()
        }
        self.log.on_durable = self.told.append
        return self.log

    def segments(self):
        return sorted((self.path / "messages").glob("*.messages"))

    def octets(self):
        """All that the segments hold."""
        return b"".join(path.read_bytes() for path in self.segments())

    async def durable(self):
        """Wait until all that was flushed is on the disk."""
        self.log.sync()
        self.log.flush()
        await eventually(lambda: self.log.durable_batch == self.log.batch - 1)


@pytest.fixture
async def folder(tmp_path):
    made = Folder(tmp_path)
    yield made
    for log in made.logs:  # or it might begin a task while the event loop closes, and that task would never run
        log._housekeeping.stop()
    made.disk.close()
