"""Snapshots by fork: the child's memory is a frozen copy of the data.

fork() gives the child the parent's memory as it is at that moment.  A page is copied only when one of the two writes to it
(copy-on-write).  So the child can take its time.  The parent pays for the fork itself, which copies page tables (about
10 ms per gigabyte), and for the pages that change.  In Python, reading an object writes its reference count, so the child
copies nearly every page that it reads.  Expect up to twice the memory during a snapshot.

The child must not act like a server.  In this order it

    1  dies with its parent      by a signal on Linux; and it looks for its parent before each chunk
    2  resets all signals        the parent's handlers wake the parent's loop
    3  closes every descriptor   listening sockets above all: after a kill -9 the port must be free at once
    4  writes, and reports       lines in a pipe: progress, then the end
    5  leaves by os._exit        no finally, no atexit, no buffers: they are all the parent's

Source: Redis 7.2 `rdb.c`, rdbSaveBackground; `childinfo.c`; `man 2 fork`.
"""

import asyncio
import errno
import gc
import os
import signal
import warnings
from contextlib import suppress
from typing import NoReturn

from durable.disk import Disk, File
from durable.real_disk import RealDisk
from miniredis.persistence.snapshotter import Chunks, Done, RunningSnapshot
from miniredis.rdb.snapshots import Progress
from serving.system import die_with_parent, highest_descriptor

# The bytes written between two lines of progress, and between two fsyncs.  A single fsync at the end would keep the disk
# busy with the whole file, and the fsync of the append-only file would wait behind it.
REPORT_EVERY = 4 * 1024 * 1024

# Python warns of a fork beside other threads, because a lock that one of them holds stays locked in the child.  Our
# threads wait for the disk or the resolver, and the child needs none of their locks.  If warnings are errors, Python 3.15
# raises this one after the child exists.  The snapshot would then fail, and nobody would reap the child.
THREADS_WARNING = r"This process .* is multi-threaded"


class ForkSnapshotter:
    """Forks a child for every snapshot.  Needs the running asyncio loop, in the main thread."""

    def __init__(self, disk: Disk | None = None) -> None:
        """Create a snapshotter.  Tests may pass the `disk` that the child writes to."""
        self.disk = disk

    def begin(self, path: str, chunks: Chunks, done: Done) -> RunningSnapshot:
        """Fork a child that writes `chunks` to `path`, and return at once.  Raises OSError.

        `chunks` is a function that yields the bytes of the snapshot, and only the child calls it.
        The child reports through a pipe.  When it has ended, `done` is called with an error text, or with None.
        """
        loop = asyncio.get_running_loop()
        read_end, write_end = os.pipe()
        parent = os.getpid()

        # Block signals, or the child could run one of the parent's handlers before it has reset them.
        old_mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        try:
            with warnings.catch_warnings():
                warnings.filterwarnings("ignore", THREADS_WARNING, DeprecationWarning)
                child = os.fork()  # this returns in both processes: 0 in the child, and the child's id in the parent
            if child == 0:
                self._run_child(parent, write_end, path, chunks)  # never returns
        except OSError:
            os.close(read_end)
            raise
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, old_mask)
            os.close(write_end)  # only the child keeps this end, so the pipe ends when the child does

        os.set_blocking(read_end, False)
        return ForkedSnapshot(loop, child, read_end, path, done)

    def _run_child(self, parent: int, pipe: int, path: str, chunks: Chunks) -> NoReturn:
        """Take the five steps at the top of this file.  `pipe` leads to the parent."""
        try:
            die_with_parent(signal.SIGKILL)
            if os.getppid() != parent:  # it has died before the line above
                os._exit(1)
            reset_signals()
            close_all_but(pipe)
            gc.disable()  # a collection would touch, and so copy, every page
            write_snapshot(self.disk or RealDisk(), path, chunks, pipe)
            os._exit(0)
        except BaseException as error:
            with suppress(BaseException):
                os.write(pipe, b"failed %b\n" % str(error).replace("\n", " ").encode())
        finally:
            os._exit(1)


def reset_signals() -> None:
    """Reset all signal handlers to their defaults, but ignore Ctrl-C.  It also reaches the parent, which handles it."""
    signal.set_wakeup_fd(-1)
    for number in signal.valid_signals():
        if callable(signal.getsignal(number)):
            signal.signal(number, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())


def close_all_but(kept: int) -> None:
    """Close every descriptor but the three standard ones and `kept`."""
    os.closerange(3, kept)
    os.closerange(kept + 1, highest_descriptor() + 1)


def write_snapshot(disk: Disk, path: str, chunks: Chunks, pipe: int) -> None:
    """Write and sync the file in the child, and send the progress to `pipe`.  Raises OSError."""
    progress = Progress()
    parent = os.getppid()
    reported = 0
    os.set_blocking(pipe, False)

    file: File = disk.open(path, "w")
    for chunk in chunks(progress):
        if os.getppid() != parent:
            raise OSError(errno.ESRCH, "The server has ended", path)
        written = file.append(chunk)
        if written < len(chunk):
            raise OSError(errno.ENOSPC, f"No space left on device after {progress.bytes + written} bytes", path)
        progress.bytes += written
        if progress.bytes - reported >= REPORT_EVERY:
            reported = progress.bytes
            file.fsync_now()
            with suppress(BlockingIOError):  # if the pipe is full, the parent can do without this line
                os.write(pipe, b"progress %d %d\n" % (progress.keys, progress.bytes))

    file.fsync_now()
    file.close()
    os.set_blocking(pipe, True)
    os.write(pipe, b"done %d %d\n" % (progress.keys, progress.bytes))


class ForkedSnapshot:
    """The parent's side: watches the pipe, and reaps the child when it has ended."""

    def __init__(self, loop: asyncio.AbstractEventLoop, child: int, pipe: int, path: str, done: Done) -> None:
        self.child = child
        self.progress = Progress()
        self._loop = loop
        self._pipe = pipe
        self._path = path
        self._done: Done | None = done
        self._unfinished_line = b""
        self._finished = False
        self._error: str | None = None
        loop.add_reader(pipe, self._on_readable)

    def _on_readable(self) -> None:
        """Read the child's reports from the pipe.  At the end of the pipe, tell `done` whether the file is complete."""
        try:
            data = os.read(self._pipe, 65536)
        except BlockingIOError:
            return
        if data:
            *lines, self._unfinished_line = (self._unfinished_line + data).split(b"\n")
            for line in lines:
                self._handle_report(line)
            return

        # The child has ended.
        done = self._done
        self._done = None
        status = self._reap()
        error = self._error
        if error is None and not (self._finished and status == 0):
            error = f"the child was killed by signal {-status}" if status < 0 else f"the child ended with {status}"
        if error is not None:
            self._remove()
        if done is not None:
            done(error)

    def _handle_report(self, line: bytes) -> None:
        kind, _, rest = line.partition(b" ")
        if kind == b"failed":
            self._error = rest.decode(errors="replace")
            return
        keys, size = rest.split()
        self.progress.keys = int(keys)
        self.progress.bytes = int(size)
        self._finished = kind == b"done"

    def _reap(self) -> int:
        """Close the pipe, wait for the ending child, and return its exit code, which is negative for a signal."""
        self._loop.remove_reader(self._pipe)
        os.close(self._pipe)
        try:
            _, status = os.waitpid(self.child, 0)
        except ChildProcessError:  # somebody else has reaped it
            return 0
        return os.waitstatus_to_exitcode(status)

    def _remove(self) -> None:
        with suppress(OSError):
            os.unlink(self._path)

    def cancel(self) -> None:
        if self._done is None:
            return
        self._done = None
        with suppress(ProcessLookupError):
            os.kill(self.child, signal.SIGKILL)
        self._reap()
        self._remove()
