"""The names of `lab.peers` that took every server for a Redis unless they were told otherwise."""

import socket  # noqa: F401  a release has offered this name here
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path

from lab.processes import peer
from lab.processes.redis import redis_answers


@dataclass(frozen=True)
class Peer(peer.Peer):
    answers: Callable[[int], bool] = redis_answers


def running(
    name: str,
    command: Callable[[int, Path], Sequence[str]],
    answers: Callable[[int], bool] = redis_answers,
    deadline_s: float = 20.0,
) -> AbstractContextManager[peer.Peer]:
    return peer.running(name, command, answers, deadline_s)
