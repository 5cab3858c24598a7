"""Checks inside the simulated nodes: replicas are equal at equal indexes, and no node logs an exception."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from chaos.redis_ha.invariants import after
from minirabbit.cluster.replica import Replica
from simulation.process import running_host

EVERY = 16  # a digest reads the whole state, so it is taken only at some indexes


class Replicas:
    """Compares the digests of all replicas, also after they have restored a snapshot."""

    def __init__(self, violations: list[str]) -> None:
        self.violations = violations
        self._digests: dict[int, tuple[str, object]] = {}  # for an index: who was seen first, with what

    def watch(self, name: str, replica: Replica) -> None:
        """Begin to watch the replica of a node that has just read its snapshot."""

        def compare(*_: object) -> None:
            digest = replica.digest()
            first, known = self._digests.setdefault(replica.applied, (name, digest))
            if known != digest:
                self.violations.append(f"{name} and {first} have different states at index {replica.applied}")

        after(replica, "apply", lambda index, data: None if index % EVERY else compare())
        after(replica, "restore", compare)
        if replica.applied:
            compare()


@contextmanager
def exceptions_logged_to(violations: list[str]) -> Iterator[None]:
    """Add each exception that a node logs during the block to `violations`."""

    class Gatherer(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            if record.exc_info:
                violations.append(f"{running_host()} has logged an exception: {self.format(record)}")

    handler = Gatherer()
    logging.getLogger().addHandler(handler)
    try:
        yield
    finally:
        logging.getLogger().removeHandler(handler)
