"""A fork server: a process that has imported some modules, and forks programs that use them.

    python -P server.py MODULE...

It takes orders on its standard input, which is a socket.  This file imports nothing else of ours, because the modules may
be those of an earlier release.
"""

import atexit
import ctypes
import gc
import io
import json
import os
import runpy
import socket
import stat
import subprocess
import sys
import tempfile
import threading
from contextlib import suppress
from importlib import import_module
from itertools import takewhile
from typing import NamedTuple

ORDER_BYTES_MAX = 200_000
PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
FORK_EXEC = subprocess._fork_exec
"""The function with which `Popen` starts a new program."""
LABS_FORKER = ["-m", "tooling.processes.forker"]
LATER_NODE = ["-m", "tooling.processes.private_options", "cli.main"]
FORKING_ALL_NODES = {"TEST_FORKS_ALL_NODES": "1"}
"""With this variable, a lab also forks the nodes that it restarts or adds.  They then have neither their own arguments in
the process list nor the supervisor's later limits, so it is for the tests that only need such a node to serve."""
LIBC = ctypes.CDLL(None)


# The end that orders


class Call(NamedTuple):
    """The first arguments of FORK_EXEC.  A file is -1 if it is inherited."""

    command: list
    executables: tuple
    closes_files: bool
    kept_files: tuple
    folder: str | None
    environment: list | None
    stdin: int
    parents_stdin: int
    parents_stdout: int
    stdout: int
    parents_stderr: int
    stderr: int
    parents_error_pipe: int
    error_pipe: int
    restores_signals: bool
    has_own_session: bool
    process_group: int
    group: int | None
    groups: list | None
    user: int | None
    umask: int
    prepare: object

    def death_signal(self):
        """Return the signal that the child gets when its parent dies, or 0.  None if it prepares anything else."""
        if self.prepare is None:
            return 0
        if getattr(self.prepare, "__qualname__", "") != "Lifeline.tie":
            return None
        lifeline = self.prepare.__self__
        return None if lifeline._pipe else lifeline._number


class Order(NamedTuple):
    """A program to fork.  `words` follow the options of Python, and `files` become its standard input, output and error."""

    words: list
    environment: dict
    folder: str
    files: list
    has_safe_path: bool
    is_unbuffered: bool
    has_own_session: bool
    death_signal: int


def order_for(arguments):
    """Return the order that does what FORK_EXEC would do with these arguments, or None if a fork cannot do that."""
    call = Call(*arguments[: len(Call._fields)])
    command = list(map(os.fsdecode, call.command))
    environment = dict(os.environ) if call.environment is None else _variables_in(call.environment)

    # Take the command apart: [env NAME=VALUE...] python OPTION... WORD...
    if command[0] == "env":
        assignments = list(takewhile(lambda word: "=" in word, command[1:]))
        environment |= _variables_in(assignments)
        command = command[1 + len(assignments) :]
    options = list(takewhile(lambda word: word in ("-P", "-u"), command[1:]))
    if command[:1] != [sys.executable]:
        return None

    folder = os.path.abspath(os.fsdecode(call.folder or "."))
    files = [number if file == -1 else file for number, file in enumerate((call.stdin, call.stdout, call.stderr))]
    keeps_ids = (call.process_group, call.group, call.groups, call.user, call.umask) == (-1, None, None, None, -1)
    passes_no_files = call.closes_files and call.kept_files == (call.error_pipe,)
    if not (keeps_ids and passes_no_files and os.path.isdir(folder)) or call.death_signal() is None:
        return None
    is_unbuffered = "-u" in options or bool(environment.get("PYTHONUNBUFFERED"))
    words = command[1 + len(options) :]
    has_safe_path = "-P" in options
    return Order(
        words, environment, folder, files, has_safe_path, is_unbuffered, call.has_own_session, call.death_signal()
    )


def _variables_in(assignments):
    return dict(os.fsdecode(each).split("=", 1) for each in assignments)


def path_of(environment):
    """Return the folders of PYTHONPATH, each only once."""
    return tuple(dict.fromkeys(filter(None, environment.get("PYTHONPATH", "").split(os.pathsep))))


def send(connection, order):
    """Let the fork server at `connection` start a program, and return its pid."""
    # A subreaper adopts every orphan among its descendants, also a daemon.  So this process is one only for a moment.
    LIBC.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    try:
        socket.send_fds(connection, [json.dumps(order).encode()], order.files)
        return int(connection.recv(20))
    finally:
        LIBC.prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


# The end that forks


def serve(connection):
    """Take orders until the other end is closed.  Only a fork returns from here, with its order."""
    with connection:
        while True:
            message, files, *_ = socket.recv_fds(connection, ORDER_BYTES_MAX, 3)
            if not message:
                os._exit(0)
            if _fork_an_orphan():
                order = Order(*json.loads(message))._replace(files=files)
                try:
                    _take_state(order)
                finally:  # after a failure, the test must not wait forever for the pid
                    connection.send(b"%d" % os.getpid())
                return order
            for file in files:
                os.close(file)


def _fork_an_orphan():
    """Fork twice, and let the process in the middle exit.  Return True in the orphan, once it has been adopted."""
    adopted, not_yet_adopted = os.pipe()
    middle = os.fork()
    if middle:
        os.waitpid(middle, 0)
    elif os.fork():
        os._exit(0)
    os.close(not_yet_adopted)
    os.read(adopted, 1)  # this returns when the server has closed its end too
    os.close(adopted)
    return not middle


def _take_state(order):
    """Give this process the state that a new Python would have."""
    for number, file in enumerate(order.files):
        os.dup2(file, number)
        os.close(file)
    sys.stdout = sys.__stdout__ = _opened_again(sys.stdout, order.is_unbuffered)
    sys.stderr = sys.__stderr__ = _opened_again(sys.stderr, order.is_unbuffered)
    os.chdir(order.folder)
    os.environ.clear()
    os.environ.update(order.environment)
    tempfile.tempdir = None  # so that TMPDIR is read again
    sys.path[:0] = [folder for folder in path_of(order.environment) if folder not in sys.path]
    if not order.has_safe_path:
        sys.path.insert(0, order.folder)  # as `python -m` does
    if order.has_own_session:
        os.setsid()
    LIBC.prctl(PR_SET_PDEATHSIG, order.death_signal, 0, 0, 0)


def _opened_again(stream, is_unbuffered):
    file = io.FileIO(stream.fileno(), "w", closefd=False)
    file.name = stream.name
    by_line = stream.fileno() == 2 or file.isatty()
    buffer = file if is_unbuffered else io.BufferedWriter(file)
    return io.TextIOWrapper(buffer, stream.encoding, stream.errors, line_buffering=by_line, write_through=is_unbuffered)


def is_lab(words):
    """Return whether `python WORDS` is the supervisor of a lab, or a command that starts one."""
    match words:
        case "-m", "cli.main", "up" | "example" | "run", *_:
            return True
        case "-c", code, *_:
            return "from lab.run.servers import main" in code
    return False


def with_own_server(order):
    """Give a lab a fork server for the programs that it starts.  Return the order that this process is to run.

    `mini up -d` and `mini run` start a supervisor, and a supervisor starts its forker.  Nodes that are restarted get a new
    Python, except with FORKING_ALL_NODES.
    """
    while is_lab(order.words):
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        if pid := os.fork():
            theirs.close()
            _use(pid, ours)
            break
        ours.close()
        with open(os.devnull, "r+b") as nothing:  # whoever reads the lab's output must not wait for this process
            for number in range(3):
                os.dup2(nothing.fileno(), number)
        order = serve(theirs)
    return order


def _use(server_pid, connection):
    """Let the fork server at `connection` start the next supervisor or forker.  It then exits, unless it is to fork nodes."""
    forks_nodes = FORKING_ALL_NODES.keys() <= os.environ.keys()

    def fork_or_exec(*arguments):
        order = order_for(arguments)
        words = order.words if order and order.has_safe_path else []
        if forks_nodes and (words == LABS_FORKER or words[:3] == LATER_NODE):
            return send(connection, order)
        if not (is_lab(words) or words == LABS_FORKER):
            return FORK_EXEC(*arguments)
        subprocess._fork_exec = FORK_EXEC
        with connection:
            pid = send(connection, order)
        os.waitpid(server_pid, 0)
        return pid

    subprocess._fork_exec = fork_or_exec


def run(words):
    """Do what `python WORDS` does."""
    match words:
        case "-m", module, *arguments:
            sys.argv = [module, *arguments]
            sys.modules.pop(module, None)  # or runpy would warn that it is imported already
            runpy.run_module(module, run_name="__main__", alter_sys=True)
        case "-c", code, *arguments:
            sys.argv = ["-c", *arguments]
            exec(code, {"__name__": "__main__"})
        case script, *_:
            sys.argv = words
            runpy.run_path(script, run_name="__main__")


def is_watched(stream):
    """Return whether a stream is a pipe or a terminal, whose whole text a test may compare."""
    return stream.isatty() or stat.S_ISFIFO(os.fstat(stream.fileno()).st_mode)


def exit_quickly(exit_code):
    """Exit as Python does, but free no objects.  That would make the kernel copy all pages of the fork server."""
    threading._shutdown()
    atexit._run_exitfuncs()
    for stream in sys.stdout, sys.stderr:
        with suppress(OSError, ValueError):
            stream.flush()
    os._exit(exit_code)


def main(arguments):
    gc.disable()
    for name in arguments:
        with suppress(ImportError):  # an earlier release may lack it
            import_module(name)
    gc.freeze()  # a collection in a fork would otherwise copy every page that it looks at
    gc.enable()

    connection = socket.socket(fileno=os.dup(0))
    connection.send(b"ready")
    order = with_own_server(serve(connection))
    if is_watched(sys.stderr):  # Python prints some warnings only while it frees its objects
        run(order.words)
        return
    try:
        run(order.words)
    except SystemExit as end:
        if not isinstance(end.code, int | None):
            raise
        exit_quickly(end.code or 0)
    exit_quickly(0)


if __name__ == "__main__":
    main(sys.argv[1:])
