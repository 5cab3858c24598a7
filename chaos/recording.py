"""Records the timeline of a chaos test: its faults, its lines of progress, and how many requests were answered each second.

The real harnesses call `fault`, the clients call `answered`, and the checks call `lost`.  These do nothing outside
`with Recording():`, as in a simulation.

Next: lab/report.py turns a recording into the file of `mini chaos server --report`.
"""

import time
from collections import Counter
from collections.abc import Hashable, Iterable
from contextvars import ContextVar
from typing import Any, Self

AT_ONCE_S = 0.1
"""Faults of one kind that follow each other within this time are one fault with several victims."""

_current: ContextVar[Recording | None] = ContextVar("recording", default=None)


class Recording:
    """What has happened inside its `with` block.  All times are seconds since 1970."""

    def __init__(self) -> None:
        self.events: list[dict[str, Any]] = []
        self.answers: Counter[tuple[int, bool]] = Counter()  # by the second, and by whether they were acknowledged
        self.writes: dict[Hashable, int] = {}  # the second in which each write was acknowledged
        self.losses: set[Hashable] = set()

    def __enter__(self) -> Self:
        self.began, self._token = time.time(), _current.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        self.ended = time.time()
        _current.reset(self._token)

    def add(self, kind: str, text: str, is_fault: bool = False) -> None:
        """Add an event of the chaos test itself.  It has the fields of a server's event, and says whether it is a fault."""
        event = {"time": time.time(), "node": "drill", "kind": kind, "text": text, "source": "", "fault": is_fault}
        self.events.append(event)

    def rates(self) -> list[dict[str, int]]:
        """Return the acknowledged and the failed requests of each second, and how many of the former were lost later."""
        answers = self.answers
        losses = Counter(self.writes.get(write) for write in self.losses)
        return [
            {
                "time": second,
                "acknowledged": answers[second, True],
                "failed": answers[second, False],
                "lost": losses[second],
            }
            for second in range(int(self.began), int(self.ended) + 1)
        ]


def fault(kind: str, victim: str) -> None:
    """Record a fault or its end, such as `fault("killed", "broker 2")`."""
    if recording := _current.get():
        last = next((event for event in reversed(recording.events) if event["fault"]), None)
        if last and last["kind"] == kind and time.time() - last["time"] < AT_ONCE_S:
            last["text"] += f", {victim}"
        else:
            recording.add(kind, victim, is_fault=True)


def answered(acknowledged: bool = True, write: Hashable = None) -> None:
    """Count one request of a client, which was acknowledged or has failed.  `write` is its name for `lost`."""
    if recording := _current.get():
        second = int(time.time())
        recording.answers[second, acknowledged] += 1
        if acknowledged and write is not None:
            recording.writes.setdefault(write, second)


def lost(writes: Iterable[Hashable]) -> None:
    """Record that acknowledged writes are lost.  Each is counted once, in the second of its acknowledgement."""
    if recording := _current.get():
        recording.losses.update(writes)
