"""The replicated table as a server: what a client sends, and the five replies that it may get.

    request   [number, "propose", command] | [number, "read", key] | [number, "transfer", to]
              | [number, "members", change, node]
    reply     [number, "ok", value] | [number, "elsewhere", leader] | [number, "lost", None] | [number, "unknown", None]
              | [number, "refused", reason]

Frames are the same as between peers: a length of four bytes, then msgpack.  Replies may come out of order, so each has
the number of its request.  This is all that a service on Raft needs: try to propose or to read, and translate three
exceptions.  minikafka's controller does the same with Kafka's requests and errors.
"""

import asyncio
from collections.abc import Callable
from typing import Any, cast

import msgpack

from raft.driver import Driver, OutcomeUnknown, ProposalLost
from raft.example_kv import Refused as CommandRefused
from raft.example_kv import Table
from raft.membership import Membership
from raft.ready import NotLeader, Refused
from raft.transport import Frames, frame


class ReplicatedTable(Table):
    """The table as a `StateMachine` for the driver."""

    def leadership(self, term: int, leader: int | None) -> None:
        """Ignore the change of leader."""


class Client(Frames):
    """One client's connection."""

    def __init__(self, driver: Driver, table: Table) -> None:
        super().__init__()
        self._driver = driver
        self._table = table

    def payload(self, payload: bytes) -> None:
        number, kind, *arguments = msgpack.unpackb(payload, use_list=False)
        try:
            waiting, reply = self._begin(kind, *arguments)
        except NotLeader as elsewhere:
            self._reply(number, "elsewhere", elsewhere.leader)
        except Refused, ValueError:
            self._reply(number, "elsewhere", None)
        except OutcomeUnknown:
            self._reply(number, "unknown", None)
        else:
            waiting.add_done_callback(lambda done: self._done(number, done, reply))

    def _begin(self, kind: str, argument: Any, *more: Any) -> tuple[asyncio.Future[Any], Callable[[Any], Any]]:
        """Start a request.  Return the future to wait for, and a function that turns its result into the reply."""
        driver = self._driver
        if kind == "propose":
            return driver.propose(argument), lambda result: result
        if kind == "read":
            return driver.read(), lambda _: self._table.get(argument)
        if kind == "transfer":
            driver.transfer_leadership(argument)
            return driver.read(), lambda _: None
        return driver.propose_membership(changed(driver.node.membership, argument, *more)), lambda _: None

    def _done(self, number: int, done: asyncio.Future[Any], respond: Callable[[Any], Any]) -> None:
        error = done.exception()
        if isinstance(error, ProposalLost):
            self._reply(number, "lost", None)
        elif isinstance(error, NotLeader):
            self._reply(number, "elsewhere", error.leader)
        elif error is not None:
            self._reply(number, "unknown", None)
        else:
            result = respond(done.result())
            if isinstance(result, CommandRefused):
                self._reply(number, "refused", str(result))
            else:
                self._reply(number, "ok", result)

    def _reply(self, number: int, status: str, value: Any) -> None:
        if not self.transport.is_closing():
            self.transport.write(frame(cast(bytes, msgpack.packb([number, status, value]))))


def changed(membership: Membership, change: str, node: int) -> Membership:
    """Return the membership with one node more or less.  A new node first is a learner ("learn"), then a voter ("add")."""
    others = membership.voters - {node}
    learners = membership.learners - {node}
    if change == "learn":
        return membership if node in membership.voters else Membership(membership.voters, learners | {node})
    if change == "add":
        return Membership(others | {node}, learners)
    return Membership(others, learners)
