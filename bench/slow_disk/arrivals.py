"""Clients that arrive at random: an open loop, in which a slow reply does not postpone the next request.

The load sleeps in `select`, which counts microseconds.  The timers of an event loop count milliseconds, and would add more
to a wait than a fast disk does.
"""

import select
import socket
import time
from collections import deque
from collections.abc import Iterable, Sequence
from random import Random

from tooling.processes.child import ChildError

DEADLINE_S = 30.0


def poisson_arrivals(rate: float, seconds: float, seed: int) -> list[float]:
    """Return the times of a Poisson process with `rate` arrivals a second.  The first is 0, and all are below `seconds`."""
    random = Random(seed)
    times = [0.0]
    while (following := times[-1] + random.expovariate(rate)) < seconds:
        times.append(following)
    return times


def waits_s(
    connections: Sequence[socket.socket], request: bytes, success: bytes, times: Iterable[float]
) -> list[float]:
    """Send `request` at each of `times` on an idle connection, and return the wait for each reply.  Raises ChildError.

    A wait counts from when its request was due, so it includes any wait for a connection.  Each reply must begin with
    `success`, and be so small that it arrives in one read.
    """
    began = time.monotonic()
    unsent = deque(began + each for each in times)
    idle = deque(connections)
    due_at: dict[socket.socket, float] = {}  # of the requests that are under way
    waits = []
    while unsent or due_at:
        while idle and unsent and unsent[0] <= time.monotonic():
            connection = idle.popleft()
            due_at[connection] = unsent.popleft()
            connection.sendall(request)

        can_send = bool(idle and unsent)
        timeout_s = max(0.0, unsent[0] - time.monotonic()) if can_send else DEADLINE_S
        answered, _, _ = select.select(list(due_at), [], [], timeout_s)
        now = time.monotonic()
        if not answered and not can_send:
            raise ChildError(f"a write has got no reply in {DEADLINE_S:g} s")

        for connection in answered:
            reply = connection.recv(4096)
            if not reply.startswith(success):
                raise ChildError(f"a write has failed: {reply!r}" if reply else "the server has closed a connection")
            waits.append(now - due_at.pop(connection))
            idle.append(connection)
    return waits
