"""Hides what only Linux has from every Python that has this folder on its path, and adds what macOS has in its place."""

import errno
import fcntl
import os
import resource
import select
import socket
import sys
import sysconfig

sysconfig.get_config_vars()  # it finds its data by the true name of the platform
sys.platform = "freebsd14"  # under "darwin", the standard library would import modules that exist only there

socket.TCP_KEEPALIVE = socket.TCP_KEEPIDLE
fcntl.F_FULLFSYNC = 51  # Linux refuses it, as some file systems of macOS do
for module, names in {
    os: (
        "waitid",
        "fdatasync",
        "O_PATH",
        "pidfd_open",
        "sched_getaffinity",
        "posix_fallocate",
        "posix_fadvise",
        "pipe2",
    ),
    socket: ("TCP_KEEPIDLE", "TCP_CORK", "TCP_QUICKACK", "TCP_USER_TIMEOUT", "SO_PEERCRED", "MSG_MORE"),
    select: ("epoll",),
    resource: ("RUSAGE_THREAD", "prlimit"),
}.items():
    for name in names:
        vars(module).pop(name, None)


def refuse(event, arguments):
    if event == "ctypes.dlsym" and arguments[1] == "prctl":
        raise AttributeError("prctl")
    if event in ("open", "os.listdir", "os.scandir", "socket.bind", "socket.connect"):
        path = str(arguments[1] if event.startswith("socket") else arguments[0])
        if path.startswith(("/proc", "/sys")):
            raise FileNotFoundError(errno.ENOENT, "No such file or directory", path)
    if event == "resource.setrlimit" and arguments[1][0] > 10240:
        raise ValueError("current limit exceeds maximum limit")


sys.addaudithook(refuse)
