"""A machine whose disk is a real ext4 file system in an image file, and whose power can be cut.

The power failure is ext4's own shutdown call, which drops all that is only in the page cache.  The image is mounted in
namespaces of its own, as in network.py.  So neither a mount nor a process is left behind, even if the test is killed.
The machine's network has only a loopback, on which its servers can take their default ports.
Only root may mount an image.
"""

import fcntl
import os
import struct
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil

from tests.hosts.network import COMMAND_NOT_FOUND, COMMAND_TIMEOUT_S, ENVIRONMENT, Namespaces
from tests.waiting import until

IMAGE_BYTES = 2**30  # the file is sparse.  On a smaller disk, minirabbit might raise its disk alarm
BLOCK_BYTES = 4096
UNSHARE = ["unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc"]
MOUNT = "mount --no-mtab -t ext4 -o loop disk.img disk"
LOOP_MAJOR = 7
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_LOGFLUSH = 1
"""The journal is committed first, as it is at any fsync.  New names and sizes then survive, but no unsynced bytes."""


def enter_network(namespace):
    """Move this thread into a network namespace, which is an open file."""
    os.setns(namespace, os.CLONE_NEWNET)


class Machine:
    """Its commands run in `folder`.  There they find the file system under the name `disk`."""

    def __init__(self, folder):
        self.folder = folder.resolve()
        self._image = self.folder / "disk.img"
        self._namespaces = None
        (self.folder / "disk").mkdir()

    def format(self):
        """Create the file system.  Return why this system cannot mount it, or "" if it can."""
        if sys.platform != "linux" or os.geteuid() != 0:
            return "only root can, and only on Linux"
        with self._image.open("xb") as image:
            image.truncate(IMAGE_BYTES)
        words = [*UNSHARE, "sh", "-ec", f"mkfs.ext4 -q -b {BLOCK_BYTES} disk.img; {MOUNT}; umount --no-mtab disk"]
        ended = subprocess.run(words, cwd=self.folder, env=ENVIRONMENT, capture_output=True, text=True)
        assert ended.returncode != COMMAND_NOT_FOUND, f"{ended.stderr}`make peers` installs it."
        if ended.returncode == 0:
            return ""
        return ended.stderr.strip() or f"exit code {ended.returncode}"

    @property
    def disk(self):
        """The path through which the test itself reaches the file system, while the power is on."""
        return Path(f"/proc/{self._namespaces.pid}/root{self.folder}/disk")

    def power_on(self):
        """Mount the image, which replays its journal.  No server runs yet."""
        until(lambda: not self._loop_devices())  # or `mount` would take over the file system that was shut down
        self._namespaces = Namespaces(UNSHARE)
        self.run(f"{MOUNT}; ip link set dev lo up")

    @contextmanager
    def network(self):
        """During a block, the test's new sockets and threads are in the machine's network."""
        with open("/proc/thread-self/ns/net") as own, open(f"/proc/{self._namespaces.pid}/ns/net") as machines:
            enter_network(machines)
            try:
                yield
            finally:
                enter_network(own)

    def run(self, script):
        """Run a script, and return its output."""
        pid = self._namespaces.pid
        enter = ["nsenter", f"--target={pid}", "--mount", "--net", f"--pid=/proc/{pid}/ns/pid_for_children"]
        words = [*enter, "env", f"--chdir={self.folder}", "timeout", str(COMMAND_TIMEOUT_S), "bash", "-ec", script]
        ended = subprocess.run(words, env=ENVIRONMENT, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert ended.returncode == 0, f"`{script}` has failed:\n{ended.stdout}{ended.stderr}"
        return ended.stdout

    def freeze(self, but_in=None):
        """Stop the machine's programs with SIGSTOP, except those that work in the folder `but_in` of the disk."""
        [first] = psutil.Process(self._namespaces.pid).children()  # it inherits each daemon
        spared = str(self.folder / "disk" / but_in) if but_in else None
        for process in first.children(recursive=True):
            with suppress(psutil.NoSuchProcess):
                if process.cwd() != spared:
                    process.suspend()

    def cut_power(self):
        self.freeze()  # so that no program sees an error of the disk
        descriptor = os.open(self.disk, os.O_RDONLY)
        try:
            # This guard keeps the call away from every other file system.
            device = os.fstat(descriptor).st_dev
            if os.major(device) != LOOP_MAJOR or os.minor(device) not in self._loop_devices():
                raise RuntimeError(f"{self.disk} is not our own image")
            fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_LOGFLUSH))
        finally:
            os.close(descriptor)
        self.kill_processes()

    def kill_processes(self):
        if self._namespaces is not None:
            self._namespaces.close()
            self._namespaces = None

    def close(self):
        self.kill_processes()
        self._image.unlink(missing_ok=True)

    def _loop_devices(self):
        """Return the minor numbers of the loop devices that show our image."""
        minors = []
        for device in Path("/sys/dev/block").glob(f"{LOOP_MAJOR}:*"):
            with suppress(OSError):  # the device is unused
                if (device / "loop/backing_file").read_text().strip() == str(self._image):
                    minors.append(int(device.name.partition(":")[2]))
        return minors
