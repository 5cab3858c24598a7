"""Makes Linux look like macOS to every Python that has this folder on its path.  This does not replace a Mac.

Linux's names and files are gone, and macOS's calls are translated for Linux's kernel.  The numbers and layouts are from
Apple's fcntl(2), getsockopt(2), sys/fcntl.h and sys/socket.h.  Two variables serve the tests:

    MACOS_FULL_SYNCS     a file that grows by one byte with each F_FULLFSYNC
    MACOS_SHARED_PORT    a port that can be bound although it has a listener, if that has SO_REUSEPORT
"""

import ctypes  # noqa: F401  it would take the release of Linux for that of macOS
import errno
import fcntl
import os
import resource
import select
import socket
import struct
import sys
import sysconfig
import termios
import types


def caller(depth):
    """Return the package of the function that is `depth` calls above the one that asks."""
    frame = sys._getframe(1)
    for _ in range(depth):
        frame = frame.f_back or frame
    return frame.f_globals.get("__name__", "").partition(".")[0]


def fail(number):
    raise OSError(number, os.strerror(number))


# -- names ------------------------------------------------------------------------------------------------------------

sysconfig.get_config_vars()  # it finds its data by the true name of the platform
sys.platform = "darwin"
sys.modules["_scproxy"] = proxies = types.ModuleType("_scproxy")
proxies._get_proxies, proxies._get_proxy_settings = dict, lambda: {"exclude_simple": False}

socket.TCP_KEEPALIVE, fcntl.F_FULLFSYNC = socket.TCP_KEEPIDLE, 51
LINUX_SETLK, LINUX_GETLK = fcntl.F_OFD_SETLK, fcntl.F_OFD_GETLK
MISSING = {
    "os": "waitid fdatasync O_PATH O_DIRECT O_TMPFILE pidfd_open sched_getaffinity posix_fallocate posix_fadvise pipe2 "
    "memfd_create eventfd splice copy_file_range",
    "socket": "TCP_KEEPIDLE TCP_CORK TCP_QUICKACK TCP_USER_TIMEOUT SO_PEERCRED MSG_MORE SOCK_NONBLOCK SOCK_CLOEXEC",
    "select": "epoll",
    "resource": "RUSAGE_THREAD prlimit",
    "fcntl": "F_OFD_SETLK F_OFD_SETLKW F_OFD_GETLK",
    "time": "CLOCK_BOOTTIME",
}
for module in (os, socket, select, resource, fcntl, sys.modules["time"]):
    for name in MISSING[module.__name__].split():
        vars(module).pop(name, None)
if hasattr(os, "process_cpu_count"):  # that of Linux calls sched_getaffinity
    os.process_cpu_count = os.cpu_count


class Psutil:
    """Lets psutil import its half for Linux, which stands in for its half for macOS."""

    def find_spec(self, name, *_):
        if name == "psutil._common":
            sys.platform = "linux"
        elif name == "psutil._pslinux":
            resource.prlimit = None
            sys.platform = "darwin"


sys.meta_path.insert(0, Psutil())

# -- the limit of open files: 256 at first, and no hard one -----------------------------------------------------------

FILES = resource.RLIMIT_NOFILE
getrlimit, setrlimit, sysconf = resource.getrlimit, resource.setrlimit, os.sysconf
HARD = getrlimit(FILES)[1]
UNLIMITED = resource.RLIM_INFINITY = 2**63 - 1
if "MACOS_HAS_BEGUN" not in os.environ:
    os.environ["MACOS_HAS_BEGUN"] = "yes"
    setrlimit(FILES, (256, HARD))


def get_limits(kind):
    limits = getrlimit(kind)
    return tuple(UNLIMITED if each == HARD else each for each in limits) if kind == FILES else limits


resource.getrlimit = get_limits
resource.setrlimit = lambda kind, limits: setrlimit(kind, (min(limits[0], HARD), HARD) if kind == FILES else limits)
os.sysconf = lambda name: get_limits(FILES)[0] if name == "SC_OPEN_MAX" else sysconf(name)

# -- files ------------------------------------------------------------------------------------------------------------

LINUX_FLOCK, MACOS_FLOCK = struct.Struct("hhqqi4x"), struct.Struct("qqihh")
linux_fcntl, exists = fcntl.fcntl, os.path.exists


def macos_fcntl(fd, command, argument=0):
    if command == fcntl.F_FULLFSYNC:
        with open(os.environ.get("MACOS_FULL_SYNCS", os.devnull), "ab") as count:
            count.write(b".")
        return os.fsync(fd)
    if command in (90, 92):
        start, length, pid, kind, whence = MACOS_FLOCK.unpack(argument)
        request = LINUX_FLOCK.pack(kind, whence, start, length, pid)
        kind, whence, start, length, pid = LINUX_FLOCK.unpack(
            linux_fcntl(fd, LINUX_SETLK if command == 90 else LINUX_GETLK, request)
        )
        return MACOS_FLOCK.pack(start, length, pid, kind, whence)
    return fail(errno.EINVAL) if command in (LINUX_SETLK, LINUX_GETLK) else linux_fcntl(fd, command, argument)


def macos_flock(fd, how):
    """Take a lock that is in the way of POSIX locks, even of this process."""
    kind = fcntl.F_UNLCK if how & fcntl.LOCK_UN else fcntl.F_RDLCK if how & fcntl.LOCK_SH else fcntl.F_WRLCK
    linux_fcntl(fd, LINUX_SETLK, LINUX_FLOCK.pack(kind, 0, 0, 0, 0))


def exists_in_any_case(path):
    if exists(path) or caller(1) != "durable":
        return exists(path)
    folder, name = os.path.split(path)
    return os.path.isdir(folder) and name.lower() in map(str.lower, os.listdir(folder))


fcntl.fcntl, fcntl.flock, os.path.exists = macos_fcntl, macos_flock, exists_in_any_case

# -- sockets ----------------------------------------------------------------------------------------------------------

REUSE = socket.SOL_SOCKET, socket.SO_REUSEADDR
SEND_BUFFER = socket.SOL_SOCKET, socket.SO_SNDBUF
Plain, linux_ioctl = socket.SocketType, fcntl.ioctl


def getsockopt(self, *option):
    if option == (socket.SOL_SOCKET, 0x1024):
        return struct.unpack("i", linux_ioctl(self.fileno(), termios.TIOCOUTQ, bytes(4)))[0]
    if option == (socket.SOL_SOCKET, socket.SO_KEEPALIVE):  # a flag that is on reads as its bit
        return 8 * Plain.getsockopt(self, *option)
    return Plain.getsockopt(self, *option)


def setsockopt(self, level, option, *value):
    """Set an option.  Accepted sockets do not inherit the idle time of keepalive, so a listening socket drops it."""
    is_idle_time = (level, option) == (socket.IPPROTO_TCP, socket.TCP_KEEPALIVE)
    if not (is_idle_time and self.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)):
        Plain.setsockopt(self, level, option, *value)


def limited(send):
    """Return a `send` that refuses a datagram above the default send buffer, unless that was set.  uvloop bypasses it."""

    def checked(self, data, *more):
        if self.type == socket.SOCK_DGRAM and len(data) > 9216:
            with socket.socket(type=socket.SOCK_DGRAM) as untouched:
                if self.getsockopt(*SEND_BUFFER) == untouched.getsockopt(*SEND_BUFFER):
                    fail(errno.EMSGSIZE)
        return send(self, data, *more)

    return checked


def bind(self, address):
    """Bind.  Until the socket listens, no other can have the same address."""
    if self.family == socket.AF_INET and str(address[1]) == os.environ.get("MACOS_SHARED_PORT"):
        self.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    Plain.bind(self, address)
    if caller(1) in (
        "bench",
        "chaos",
        "lab",
        "mini_infra",
        "tooling",
    ):  # an event loop listens without calling the function below
        self.setsockopt(*REUSE, 0)


def listen(self, *backlog):
    self.setsockopt(*REUSE, 1)
    Plain.listen(self, *backlog)


socket.socket.getsockopt, socket.socket.bind, socket.socket.listen = getsockopt, bind, listen
socket.socket.setsockopt, socket.socket.send, socket.socket.sendto = (
    setsockopt,
    limited(Plain.send),
    limited(Plain.sendto),
)

# -- what macOS does not have -----------------------------------------------------------------------------------------


def refuse(event, arguments):
    if event == "ctypes.dlsym" and arguments[1] == "prctl":
        raise AttributeError("prctl")
    if event == "fcntl.ioctl" and arguments[1] == 0x894B:
        fail(errno.ENOTTY)
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith(("/proc", "/sys", "/dev/full")):
        if "psutil" not in (caller(1), caller(2)):
            fail(errno.ENOENT)
    elif event == "socket.bind" and isinstance(arguments[1], tuple):
        if arguments[1][0].startswith("127.") and arguments[1][0] != "127.0.0.1":
            fail(errno.EADDRNOTAVAIL)
    elif event in ("socket.bind", "socket.connect") and isinstance(arguments[1], str) and len(arguments[1]) > 103:
        raise OSError("AF_UNIX path too long")


sys.addaudithook(refuse)
