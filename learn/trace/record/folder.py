"""The folder of a recording.  Each process appends to a file of its own, and three marks tell them all what to record.

    the servers start         ARMED                 BEGAN                  ENDED
    ── only their bytes ──────┼── idle, with code ──┼── the command runs ──┼── nothing

Bytes are recorded from the start, because a stream can only be decoded from its first byte.  The idle time shows which
lines and messages are routine.  The folder is inside that of `mini run`, which is private and is always deleted.
"""

import os
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import msgpack

ARMED = "armed"
BEGAN = "began"
ENDED = "ended"
FULL = "full"  # set together with ENDED, by the process that has reached its limit
BUILT_IN = "built-in"  # set before the servers of a built-in trace start
SESSION = ".session"  # ends the name of an empty file for each start of a command node: web-1.4711.session

SETTLE_S = 0.5
IDLE_S = 1.5
TAIL_S = 0.5  # followers may still be at work when the client has its reply
MEGABYTES_MAX = 24  # of each process


class Folder:
    """The files of one recording, below the folder of its run."""

    def __init__(self, run_folder: Path) -> None:
        self.path = run_folder / ".trace"
        self.path.mkdir(exist_ok=True)

    def begin(self) -> None:
        """Record the idle servers, and return when the client may start."""
        time.sleep(SETTLE_S)
        self.mark(ARMED)
        time.sleep(IDLE_S)
        self.mark(BEGAN)

    def end(self) -> dict[str, bytes]:
        """End the recording, and return the content of each file."""
        time.sleep(TAIL_S)
        self.mark(ENDED)
        return {file.name: file.read_bytes() for file in self.path.iterdir()}

    def mark(self, name: str) -> None:
        """Set a mark to the current time, unless it is set.  All processes of a machine share the monotonic clock."""
        with suppress(OSError), (self.path / name).open("x") as file:
            file.write(str(time.monotonic()))

    def has(self, mark: str) -> bool:
        return os.access(f"{self.path}/{mark}", os.F_OK)

    def add_session(self, node: str, session: int) -> None:
        """Tell the servers the id of a command node's session."""
        (self.path / f"{node}.{session}{SESSION}").touch()

    def sessions(self) -> dict[int, str]:
        """Return the command nodes by the ids of their sessions."""
        with suppress(FileNotFoundError):  # the command has removed the run's folder
            return sessions_in(os.listdir(self.path))
        return {}


def sessions_in(file_names: Iterable[str]) -> dict[int, str]:
    """Return the command nodes that the files of a recording name, by the ids of their sessions."""
    parts = (name.rsplit(".", 2) for name in file_names if name.endswith(SESSION))
    return {int(session): node for node, session, _ in parts}


class Output:
    """The file of one process.  Nothing is buffered, so its records survive `kill -9`."""

    def __init__(self, folder: Folder, node: str) -> None:
        self._folder = folder
        self._fd = os.open(folder.path / f"{node}.{os.getpid()}.steps", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        self._bytes_left = MEGABYTES_MAX * 1_000_000

    def write(self, record: object) -> None:
        """Append a record.  If the file or the disk is full, end the recording of all processes."""
        try:
            self._bytes_left -= os.write(self._fd, msgpack.packb(record, unicode_errors="surrogatepass"))
        except OSError:
            self._bytes_left = 0
        if self._bytes_left <= 0:
            self._folder.mark(FULL)
            self._folder.mark(ENDED)
