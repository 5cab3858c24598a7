"""Ends a child when its parent dies, also if the parent was killed with -9 and the child is frozen.

Linux does that itself, with a parent-death signal.  Elsewhere a small shell does it:

    parent ── a pipe that nobody writes to ──▶ shell ── signal ──▶ the child's process group

The kernel closes the pipe when the parent dies.  The shell is a member of the child's group and signals its own group, so
it cannot hit another process that reuses a dead child's pid.  A pause freezes only the child, and not the shell.
"""

import os
import signal

from serving.system import HAS_PARENT_DEATH_SIGNAL, die_with_parent

SCRIPT = 'trap "" TERM; read nothing; kill -s "$1" 0; kill -s CONT 0'


class Lifeline:
    """The tie between this process and one child.  Create it before the fork.  `number` is SIGKILL or SIGTERM.

    With `whole_group`, the shell is used on Linux too, so that the child's own children end with it.
    """

    def __init__(self, number: signal.Signals, whole_group: bool = False) -> None:
        self._number = number
        self._pipe = [] if HAS_PARENT_DEATH_SIGNAL and not whole_group else list(os.pipe())

    def tie(self) -> None:
        """Begin to watch the parent.  The child calls this after the fork, when it has a session of its own."""
        if not self._pipe:
            die_with_parent(self._number)
            return
        command = ["sh", "-c", SCRIPT, "mini-lifeline", self._number.name.removeprefix("SIG")]
        quiet = [(os.POSIX_SPAWN_OPEN, fd, os.devnull, os.O_WRONLY, 0) for fd in (1, 2)]
        os.posix_spawn("/bin/sh", command, {}, file_actions=[(os.POSIX_SPAWN_DUP2, self._pipe[0], 0), *quiet])
        self.close()

    def close(self) -> None:
        """Close this process's ends of the pipe.  The parent calls this when the child has ended, and the shell ends too."""
        while self._pipe:
            os.close(self._pipe.pop())
