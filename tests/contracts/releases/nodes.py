"""What the histories share: a relay that keeps what passes, the start of a node, and a patient wait."""

import time

from tests import waiting
from tooling.processes.child import free_port
from tooling.processes.redis import mini_redis_command, redis_answers
from tooling.processes.relays import Relay, Side

DEADLINE_S, POLL_S = 60.0, 0.1


class Tap(Relay):
    """A relay that keeps the bytes of each connection, in the direction from the dialler to the target."""

    def __init__(self, target_port):
        super().__init__(target_port)
        self.streams = []

    def _new_sides(self, accepted):
        self.streams.append(bytearray())
        return Keeping(self, self.streams[-1]), Side(self, "returned")


class Keeping(Side):
    def __init__(self, relay, stream):
        super().__init__(relay, "forwarded")
        self._stream = stream

    def data_received(self, data):
        self._stream += data
        super().data_received(data)


def until(condition):
    """Wait as tests/waiting.py does, but look less often, since each look is a request to a server."""
    return waiting.until(lambda: condition() or time.sleep(POLL_S), DEADLINE_S)


def start(source, name, command, folder, answers=None):
    """Start a node and return its child.  With `answers`, wait until that returns true."""
    child = source.child(name, command, folder / f"{name}.log")
    child.start()
    if answers:
        until(lambda: not child.running or answers())
        assert child.running, f"{name} has ended: {child.last_lines()}"
    return child


def start_redis(source, name, folder, *directives):
    """Start a Redis without any files, and return its port."""
    port = free_port()
    (folder / name).mkdir()
    command = mini_redis_command("--port", str(port), "--dir", str(folder / name), "--save", "", *directives)
    start(source, name, command, folder, lambda: redis_answers(port))
    return port
