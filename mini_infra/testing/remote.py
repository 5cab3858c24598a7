"""A program that works for the test process, and whose methods the test calls by name.

    test process ── [number, method, arguments ...] ──▶ program
                 ◀── [number, result, error] ──

Each message is a line of JSON on a pipe.  Such a program runs in a process of its own for two reasons: it can clean up
after a test run that was killed, and it can import our `tooling` although the project has one too.
"""

import itertools
import json
import os
import select
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from mini_infra import PARTS

OWNER_POLL_S = 0.5
NOT_INHERITED = ("MINI_", "RABBITMQ_")
"""How the names of those variables begin that our servers read.  In a developer's shell they are meant for other servers."""


class Remote:
    """The test's end of the pipes.  `program` is a file in this folder; it gets the test's pid and `arguments`."""

    def __init__(self, program: str, *arguments: str) -> None:
        self._program = Path(__file__).parent / program
        self._arguments = arguments
        self._process: subprocess.Popen[bytes] | None = None
        self._numbers = itertools.count()
        self._lock = threading.Lock()

    @property
    def is_open(self) -> bool:
        return self._process is not None

    def open(self) -> None:
        """Start the program, unless it runs already."""
        if self._process and self._process.poll() is None:
            return
        environment = {name: value for name, value in os.environ.items() if not name.startswith(NOT_INHERITED)}
        # Our packages must win over the project's.
        environment["PYTHONPATH"] = os.pathsep.join(filter(None, [str(PARTS), os.environ.get("PYTHONPATH")]))
        self._process = subprocess.Popen(
            [sys.executable, "-P", "-u", self._program, str(os.getpid()), *self._arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=environment,
            start_new_session=True,  # it must survive a signal to the tests' process group, to clean up
        )

    def close(self) -> None:
        """End the program, and wait until it has cleaned up."""
        if process := self._process:
            self._process = None
            process.terminate()
            process.communicate()

    def ask(self, *request: object) -> Any:
        """Send a request to the program, and return its result.  Raises OSError."""
        if self._process is None:
            raise OSError("it has no process: start it with `with`")
        assert self._process.stdin and self._process.stdout
        with self._lock, suppress(BrokenPipeError):
            request_number = next(self._numbers)
            self._process.stdin.write(json.dumps([request_number, *request]).encode() + b"\n")
            self._process.stdin.flush()
            for number, result, error in map(json.loads, self._process.stdout):
                if number != request_number:
                    continue  # the answer to a call that a test's timeout has interrupted
                if error:
                    raise OSError(error)
                return result
        raise OSError(f"{self._program.name} has ended with exit code {self._process.wait()}")


def answer_requests(owner: int, call: Callable[..., object]) -> None:
    """In the program: pass each request to `call` and send back its result or its OSError, until `owner` is gone.

    The end of the input is not enough as a sign, because a fork of the owner may hold the pipe open.
    """
    with open(0, "rb", buffering=0) as requests, suppress(BrokenPipeError):
        while os.getppid() == owner:
            if select.select([requests], [], [], OWNER_POLL_S)[0]:
                if not (line := requests.readline()):
                    return
                number, *request = json.loads(line)
                try:
                    answer = [number, call(*request), None]
                except OSError as error:
                    answer = [number, None, str(error)]
                print(json.dumps(answer), flush=True)
