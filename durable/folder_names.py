"""An fsync of a folder, which makes its file names durable, without blocking the event loop.

`Disk.fsync_dir` blocks for milliseconds.  A server that creates or removes files while it serves clients therefore
calls it in the threads where `RealDisk` runs its other fsyncs.  A simulated disk needs no thread.

Next: minirabbit/store/log_end.py prepares the next file of a log this way before it needs it.
"""

import asyncio
import posixpath
from functools import partial

from durable.disk import Disk
from durable.real_disk import RealDisk, wake
from durable.reserve import ReservingDisk


def fsync_dir_soon(disk: Disk, folder: str) -> asyncio.Future[None]:
    """Begin to make all names that `folder` has now durable.  The future ends when they are, or raises OSError."""
    real_disk = disk.wrapped if isinstance(disk, ReservingDisk) else disk
    loop = asyncio.get_running_loop()
    if not isinstance(real_disk, RealDisk):
        return loop.run_in_executor(None, disk.fsync_dir, folder)
    done: asyncio.Future[None] = loop.create_future()
    real_disk.threads().run(partial(disk.fsync_dir, folder), partial(wake, done))
    return done


def ignores_case(disk: Disk, path: str) -> bool:
    """Return whether the disk takes `Orders` and `orders` for one name.  `path` exists, and its name has a letter."""
    folder, name = posixpath.split(path)
    return disk.exists(posixpath.join(folder, name.swapcase()))
