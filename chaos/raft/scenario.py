"""Raft under faults: clients use a replicated table while a nemesis breaks machines, links, disks and clocks.

    clients    each has a session, and sends one command at a time to the node that it takes for the leader.  Without a
               response, it sends the same command to another node.  The history of what they saw must be linearizable
    stops      one node, each in turn, or all nodes are shut down gracefully, and started again
    lost disk  one node starts again with an empty disk while others lag; the nemesis does not wait for its refill
    nemesis    draws one fault after another, and several may overlap.  More nodes may be down than Raft tolerates; it
               must then wait, and give no wrong response.  As an operator, it adds and removes nodes, and moves the leader
    recovery   everything is healed: within `calm_s` a leader must be there, and every client must get a response
    outage     as many nodes go down as a majority can spare, and they stay down until every client has been served

This module covers only what a client can see.  invariants.py checks Raft's own invariants (one leader per term, matching
logs, ...) after every event.

    request   [number, "propose", command] | [number, "read", key] | [number, "transfer", to] | [number, "members", ...]
    response  [number, "ok", value]          carried out
              [number, "elsewhere", leader]  certainly not carried out: ask the leader, when it is known (else None)
              [number, "lost", None]         certainly not carried out: another entry replaced it
              [number, "unknown", None]      the outcome is unknown; the session makes a retry safe
              [number, "refused", reason]    not carried out, and will not be; but an earlier attempt may have been

Sources: Ongaro (2014 thesis) §6.3, §6.4; Jepsen's nemeses for the faults.  Next: simulated.py has the nodes.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, field
from random import Random
from typing import Any, Protocol, cast

import msgpack

from chaos import frame
from chaos.frame import LOST, Violated, cancel, fork, wait_until
from chaos.nemesis import BaseCluster, BaseNemesis, Schedule

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
FAULTS = (
    "kill", "strike", "power_loss", "power_loss_of_all", "restart_storm", "pause", "cut_off", "cut_one_way", "split",
    "slow_disk", "clock_rate", "transfer", "members", "fsync_error",
)  # fmt: skip
WAYS = ("kill", "power_loss", "pause", "cut_off")
"""How the nodes of an outage go down."""
STOPS = ("one", "each in turn", "all")
STALLS = ("stall of one disk", "stall of all disks")
ACTIONS = ("add", "remove", "remove the leader", "transfer")
"""What an operator does.  The faults "members" and "transfer" ask for these."""
OPERATOR_FAULTS = ("members", "transfer")
LINK_FAULTS = ("cut_off", "cut_one_way", "split")  # they do nothing to a single node
STALE_TAIL = "stale_tail"
"""A fault in several steps, which needs three nodes.  A plan may have it in addition to those of FAULTS."""


class Cluster(BaseCluster, Protocol):
    """What a nemesis can do.  Nodes are numbers; `members` are those that should be running."""

    members: list[int]

    async def connect(self, node: int) -> Streams: ...
    def strike(self, node: int, steps: int) -> None:
        """Kill the node just before step number `steps` of its coming writes.  1 is the next step; 0 cancels."""

    def break_disk(self, node: int, broken: bool) -> None:
        """Set whether the node's fsyncs fail.  The node must exit at the first one that does."""

    def wrong_clocks(self, kind: str) -> AbstractContextManager[None]: ...
    async def stall(self, nodes: Collection[int]) -> None:
        """Let no fsync of these nodes end for some seconds, and return afterwards."""

    async def lose_disk(self) -> None: ...
    def all_vote(self) -> bool:
        """Return whether no initial voter abstains because it began with an empty disk."""

    def fresh(self) -> int:
        """Return a number that no node has ever had."""

    def voters(self) -> Collection[int]:
        """Return the voters, if a leader has committed its newest membership.  Otherwise return nothing."""

    def met(self, kind: str, name: str) -> None:
        """Note that a "fault" has happened, or that an "operator" has done something."""


class Recorder(Protocol):
    """What the clients need of simulation.history.History."""

    def invoke(self, client: str, key: Any, operation: tuple[Any, ...]) -> Any: ...
    def complete(self, call: Any, result: Any) -> None: ...
    def refuse(self, call: Any) -> None: ...


@dataclass(frozen=True)
class Plan:
    """How hard to push.  Times are in seconds, and values are drawn uniformly from the ranges."""

    nodes: int = 3
    clients: int = 3
    keys: int = 3
    faults: tuple[str, ...] = ("kill",)
    strikes: int = 8  # the number of faults
    between_s: tuple[float, float] = (0.2, 2.0)
    lasts_s: tuple[float, float] = (0.1, 3.0)
    overlap: float = 0.3  # chance that the next fault does not wait for the end of this one
    think_s: tuple[float, float] = (0.01, 0.2)
    response_timeout_s: float = 1.0  # how long a client waits for one response
    timeout_s: float = 8.0  # how long a client retries one command before it gives up and opens a new session
    calm_s: float = 60.0  # longer than the slowest fsync that began before
    outage: str = ""  # one of WAYS, or nothing for a run without an outage
    nodes_min: int = 3  # no node is removed from a cluster of this size
    stops: str = "none"  # or one of STOPS
    clocks: str = "right"  # how clocks go wrong beside the faults: see ../clocks.py
    loses_disk: bool = False
    stall: str = "none"  # or one of STALLS, which comes once beside the faults


@dataclass
class Report(frame.Report):
    """What happened, in numbers."""

    acknowledged: int = 0
    retried: int = 0
    unknown: int = 0
    faults: dict[str, int] = field(default_factory=dict)
    members: list[int] = field(default_factory=list)
    calm_after_s: float = 0.0


class Link:
    """A connection to one node.  Only the response to the last request is read."""

    def __init__(self, streams: Streams) -> None:
        self.reader, self.writer = streams
        self.number = 0

    def send(self, *request: Any) -> None:
        """Send a request, and do not wait for its response."""
        self.number += 1
        data = cast(bytes, msgpack.packb([self.number, *request]))
        self.writer.write(len(data).to_bytes(4, "big") + data)

    async def ask(self, *request: Any) -> tuple[str, Any]:
        """Send a request, and return the status and the value of its response.  Raises OSError, EOFError."""
        self.send(*request)
        while True:
            size = int.from_bytes(await self.reader.readexactly(4), "big")
            number, status, value = msgpack.unpackb(await self.reader.readexactly(size), use_list=False)
            if number == self.number:  # else a response to a request we gave up on
                return status, value


class LeaderClient:
    """Sends requests to the leader.  It follows the hints of other nodes, and tries random ones if it has no hint."""

    def __init__(self, cluster: Cluster, random: Random, response_timeout_s: float) -> None:
        self._cluster = cluster
        self._random = random
        self._response_timeout_s = response_timeout_s
        self._links: dict[int, Link] = {}
        self._believed: int | None = None

    async def ask(self, *request: Any, anyone: bool = False) -> tuple[str, Any]:
        """Make one attempt.  The status is "unknown" if the response was lost, and "elsewhere" if nothing was carried out."""
        node = self._believed
        if node is None or anyone:
            node = self._random.choice(self._cluster.members)
        try:
            async with asyncio.timeout(self._response_timeout_s):
                link = self._links.get(node)
                if link is None:
                    link = self._links[node] = Link(await self._cluster.connect(node))
        except LOST:
            self._believed = None
            return "elsewhere", None
        try:
            async with asyncio.timeout(self._response_timeout_s):
                status, value = await link.ask(*request)
        except LOST:
            self._drop(node)
            self._believed = None
            return "unknown", None
        if status == "elsewhere":
            self._believed = value if value != node else None
        elif status == "ok" and not anyone:
            self._believed = node
        return status, value

    def _drop(self, node: int) -> None:
        link = self._links.pop(node, None)
        if link is not None:
            link.writer.transport.abort()

    def close(self) -> None:
        for node in list(self._links):
            self._drop(node)


class Client:
    """One client.  It opens one session after another, and sends one command at a time."""

    def __init__(self, name: str, run: Run, random: Random) -> None:
        self.name = name
        self._run = run
        self._random = random
        self.answered = 0
        self._sessions = 0

    async def run(self) -> None:
        while not self._run.over:
            self._sessions += 1
            leader_client = LeaderClient(self._run.cluster, self._random, self._run.plan.response_timeout_s)
            try:
                await self._session(leader_client)
            finally:
                leader_client.close()

    async def _session(self, leader_client: LeaderClient) -> None:
        """Send commands until the outcome of one is unknown.  That one may still take effect, so the session must end."""
        status, session = await self._retry(leader_client, "propose", msgpack.packb(["open"]))
        number = 0
        while status == "ok" and not self._run.over:
            key = f"k{self._random.randrange(self._run.plan.keys)}"
            value = self._run.next_value()
            operation = self._random.choice((("get",), ("put", value), ("cas", self._run.last.get(key), value)))
            call = self._run.history.invoke(f"{self.name}.{self._sessions}", key, operation)
            if operation == ("get",):
                status, response = await self._retry(leader_client, "read", key)
            else:
                number += 1
                command = msgpack.packb([session, number, operation[0], key, *operation[1:]])
                status, response = await self._retry(leader_client, "propose", command)
            if status == "ok":
                self._run.history.complete(call, response)
                self._run.report.acknowledged += 1
                self.answered += 1
                if operation[0] == "get" or response is not False:
                    self._run.last[key] = response if operation[0] == "get" else value
            elif operation == ("get",):
                self._run.history.refuse(call)
            else:
                self._run.report.unknown += 1
            await asyncio.sleep(self._random.uniform(*self._run.plan.think_s))

    async def _retry(self, leader_client: LeaderClient, kind: str, content: Any) -> tuple[str, Any]:
        """Retry a request until it is "ok" or "refused", and return the response.  After `timeout_s` it is "unknown"."""
        until = asyncio.get_running_loop().time() + self._run.plan.timeout_s
        while True:
            anyone = kind == "read" and self._random.random() < 0.5
            status, value = await leader_client.ask(kind, content, anyone=anyone)
            if status in ("ok", "refused"):
                return status, value
            if self._run.over or asyncio.get_running_loop().time() > until:
                return "unknown", None
            self._run.report.retried += 1
            await asyncio.sleep(self._random.uniform(0.02, 0.2))


OwnFaults = Callable[["Run"], Awaitable[None]]
"""Causes the faults of a run in place of the nemesis."""


class Run:
    """One run."""

    def __init__(self, cluster: Cluster, plan: Plan, history: Recorder, random: Random) -> None:
        self.cluster = cluster
        self.plan = plan
        self.history = history
        self.report = Report()
        self.last: dict[str, Any] = {}  # the last value seen of each key, which the next `cas` expects
        self.over = False
        self._random = random
        self._values = 0
        self._clients: list[Client] = []

    def next_value(self) -> int:
        """Return a new value.  Values are unique, so each identifies the command that wrote it."""
        self._values += 1
        return self._values

    async def run(self, own_faults: OwnFaults | None = None) -> Report:
        """Run the whole scenario against a cluster that has been started.  Raises Violated."""
        nemesis = Nemesis(self, fork(self._random))
        self._clients = [Client(f"c{number}", self, fork(self._random)) for number in range(self.plan.clients)]
        tasks = [asyncio.create_task(client.run()) for client in self._clients]
        try:
            if self.plan.stops != "none":
                await self._stop_gracefully(self.plan.stops)
            if self.plan.loses_disk:
                await self.served("before the loss of a disk")
                await wait_until("every node to vote", self.cluster.all_vote, self.plan.calm_s)
                await self.cluster.lose_disk()
            with self.cluster.wrong_clocks(self.plan.clocks):
                if own_faults is not None:
                    await own_faults(self)
                elif self.plan.stall == "none":
                    await nemesis.run()
                else:
                    await asyncio.gather(nemesis.run(), self._stall(self.plan.stall))
            self.report.calm_after_s = await self.served("after everything was healed")
            await wait_until("every node to vote", self.cluster.all_vote, self.plan.calm_s)
            if self.plan.outage:
                await self._outage(self.plan.outage)
        finally:
            self.over = True
            await cancel(tasks)
        self.report.members = sorted(self.cluster.members)
        return self.report

    async def served(self, when: str) -> float:
        """Wait until every client has had two more responses, and return how long that took.  Raises Violated."""
        now = asyncio.get_running_loop().time
        began = now()
        clients = self._clients
        before = {client: client.answered for client in clients}
        while waiting := [client.name for client in clients if client.answered < before[client] + 2]:
            await asyncio.sleep(0.1)
            if now() > began + self.plan.calm_s:
                raise Violated(f"no progress {when}: {waiting} were not served for {self.plan.calm_s:g} s")
        return now() - began

    async def _stall(self, kind: str) -> None:
        """Cause one of STALLS, at some time during the first faults.  A single disk is the leader's, if there is one."""
        await asyncio.sleep(self._random.uniform(0, self.plan.strikes * self.plan.between_s[1] / 2))
        nodes = list(self.cluster.members)
        if kind == "stall of one disk":
            nodes = [self.cluster.leader() or self._random.choice(nodes)]
        self.cluster.met("fault", kind)
        await self.cluster.stall(nodes)

    async def _stop_gracefully(self, way: str) -> None:
        """Stop nodes and start them again, beginning with the leader.  Raises Violated unless the clients are served."""
        cluster = self.cluster

        async def restart(nodes: list[int]) -> None:
            for node in nodes:
                cluster.terminate(node)
            await wait_until(f"nodes {nodes} to stop", lambda: not any(map(cluster.running, nodes)), self.plan.calm_s)
            for node in nodes:
                cluster.start(node)
            await self.served(f"after the graceful shutdown of nodes {nodes}")

        await self.served("before any fault")
        members = sorted(cluster.members, key=lambda node: node != cluster.leader())
        for nodes in {"one": [members[:1]], "each in turn": [[node] for node in members], "all": [members]}[way]:
            await restart(nodes)

    async def _outage(self, way: str) -> None:
        """Take down all voters but a majority, and demand that the clients are served.  Raises Violated."""
        cluster = self.cluster
        await wait_until("a committed membership", lambda: bool(cluster.voters()), self.plan.calm_s)
        voters = sorted(cluster.voters())
        leader = cluster.leader()
        cluster.members = list(voters)  # the outcome of a change may have been unknown until now
        self._random.shuffle(voters)
        if self._random.random() < 0.5:
            voters.sort(key=lambda node: node != leader)

        # A node that a failed disk has stopped for good is among those that are down.
        voters.sort(key=cluster.running)
        down = voters[: (len(voters) - 1) // 2]
        for node in down:
            if way == "cut_off":
                for other in voters:
                    cluster.cut(node, other)
                    cluster.cut(other, node)
            else:
                getattr(cluster, way)(node)
        if down:
            cluster.met("fault", f"outage by {way}")
            await self.served(f"during the outage of nodes {down} by {way}")


class Nemesis(BaseNemesis):
    """The nemesis of one run.  It adds Raft's faults, and the actions of an operator."""

    SLOW_DISK_FACTORS = (5.0, 20.0)
    cluster: Cluster

    def __init__(self, run: Run, random: Random) -> None:
        self.cluster = run.cluster
        self.random = random
        self.counts = run.report.faults
        self._plan = run.plan
        self._broken: int | None = None
        self._leaving: int | None = None

    @property
    def _schedule(self) -> Schedule:
        plan = self._plan
        return Schedule(plan.faults, plan.strikes, plan.between_s, plan.lasts_s, plan.overlap)

    def _nodes(self) -> list[int]:
        return self.cluster.members

    def _targets(self, node: int) -> list[int]:
        return self.cluster.members  # to cut a node from itself does nothing

    def _report(self, fault: str) -> None:
        may_fail = fault in (*OPERATOR_FAULTS, STALE_TAIL)  # these report themselves when they have succeeded
        if not may_fail and (fault not in LINK_FAULTS or len(self.cluster.members) > 1):
            self.cluster.met("fault", fault)

    def _repair_disk(self, node: int) -> None:
        self.cluster.strike(node, 0)
        super()._repair_disk(node)
        self.cluster.break_disk(node, False)

    async def strike(self) -> None:
        """Kill a node between a write and its fsync, and usually cut its power soon after the restart.

        This catches a node that trusts data which is written but not durable.
        """
        node = self._victim()
        self.cluster.strike(node, self.random.randint(1, 4))
        await self._lasting()
        self._start(node)
        if self.random.random() < 0.7:
            await asyncio.sleep(self.random.choice((0.001, self.random.uniform(0.02, 0.6))))
            self.cluster.power_loss(node)
            await self._lasting()
            self._start(node)

    async def power_loss_of_all(self) -> None:
        nodes = list(self.cluster.members)
        for node in nodes:
            self.cluster.power_loss(node)
        await self._lasting()
        for node in nodes:
            self._start(node)

    async def restart_storm(self) -> None:
        for _ in range(self.random.randint(3, 8)):
            node = self._victim()
            (self.cluster.power_loss if self.random.random() < 0.5 else self.cluster.kill)(node)
            await asyncio.sleep(self.random.uniform(0.01, 0.3))
            self._start(node)
            await asyncio.sleep(self.random.uniform(0.01, 0.5))

    async def stale_tail(self) -> None:
        """Let a former leader run for election with the longest log, which lacks committed entries.

        The leader is isolated, and appends entries that it cannot commit.  The others elect a new leader, which commits
        fewer entries.  Then the new leader is killed, and the old one comes back.  The old one must lose, because its
        log ends in an earlier term (the Raft paper, §5.4.1).
        """
        old = await self._established_leader()
        if old is None or len(self.cluster.voters()) < 3:
            return
        self._isolate(old)
        await self._flood(old)
        new = await self._established_leader(other_than=old)
        self.cluster.heal()
        if new is not None:
            self.cluster.kill(new)
            self.cluster.cut(new, old)  # its entries are still on their way, and would replace the old leader's tail
            self.cluster.met("fault", STALE_TAIL)
            await self._established_leader(other_than=old)
            self.cluster.heal()
            self._start(new)

    async def _established_leader(self, other_than: int | None = None) -> int | None:
        """Wait for a leader that has committed an entry of its term, and return it.  Return None after `timeout_s`."""
        until = asyncio.get_running_loop().time() + self._plan.timeout_s
        while asyncio.get_running_loop().time() < until:
            leader = self.cluster.leader()
            if leader != other_than and leader in self.cluster.members and self.cluster.voters():
                return leader
            await asyncio.sleep(0.05)
        return None

    async def _flood(self, node: int) -> None:
        """Propose many commands to a node at once.  They change nothing, because no session has the number 0."""
        with suppress(*LOST):
            async with asyncio.timeout(self._plan.response_timeout_s):
                link = Link(await self.cluster.connect(node))
            for number in range(self.random.randint(10, 40)):
                link.send("propose", msgpack.packb([0, number, "get", "k0"]))
            link.writer.close()

    async def split(self) -> None:
        """Split the cluster into two parts, or into a chain in which only neighbours hear each other."""
        nodes = list(self.cluster.members)
        self.random.shuffle(nodes)
        chain = self.random.random() < 0.3
        half = self.random.randint(1, len(nodes))
        for index, node in enumerate(nodes):
            for other_index, other in enumerate(nodes):
                apart = abs(index - other_index) > 1 if chain else (index < half) != (other_index < half)
                if apart:
                    self.cluster.cut(node, other)
        await self._lasting()
        self.cluster.heal()

    async def fsync_error(self) -> None:
        """Let a node's fsyncs fail.  A run always picks the same node, because lost data may keep it down forever."""
        self._broken = self._broken or self._victim()
        if self._broken in self.cluster.members and self.cluster.all_vote():
            self.cluster.break_disk(self._broken, True)
            await self._lasting()
            self.cluster.break_disk(self._broken, False)
            await self._lasting()
            if self.random.random() < 0.5:
                self.cluster.power_loss(self._broken)
            self._start(self._broken)

    async def transfer(self) -> None:
        leader_client = self._leader_client()
        leader = self.cluster.leader()
        target = self.random.choice(self.cluster.members)
        for _ in range(2):  # the first attempt may only learn who leads
            if (await leader_client.ask("transfer", target))[0] != "elsewhere":
                break
        leader_client.close()
        await self._lasting()
        if leader != target == self.cluster.leader():
            self.cluster.met("operator", "transfer")

    async def members(self) -> None:
        """Add a new node, or remove one.  A removed node never comes back."""
        nodes = self.cluster.members
        if not self.cluster.all_vote():
            return  # the new majority might need the node that abstains
        if self._leaving in nodes:
            # The outcome of the last removal is unknown.  Removing a second node might cost the majority.
            await self._leave(self._leaving)
        elif len(nodes) > self._plan.nodes_min and self.random.random() < 0.5:
            await self._leave(self._victim())
        else:
            await self._join()

    async def _join(self) -> None:
        """Add a node, first as a learner and then as a voter.  It keeps running even if the change fails."""
        node = self.cluster.fresh()
        self.cluster.start(node)
        if await self._change("learn", node) and await self._change("add", node):
            self.cluster.members.append(node)
            self.cluster.met("operator", "add")

    async def _leave(self, node: int) -> None:
        self._leaving, leads = node, node == self.cluster.leader()
        acknowledged = await self._change("remove", node)
        if leads and (voters := self.cluster.voters()) and node not in voters:  # it steps down before it can answer
            self.cluster.met("operator", "remove the leader")
        if acknowledged and node in self.cluster.members:
            self.cluster.members.remove(node)
            self.cluster.met("operator", "remove")
            await asyncio.sleep(self.random.uniform(0.0, 2.0))
            if self.cluster.running(node):
                self.cluster.kill(node)

    async def _change(self, change: str, node: int) -> bool:
        """Request a membership change, and return whether it was acknowledged."""
        leader_client = self._leader_client()
        until = asyncio.get_running_loop().time() + self._plan.timeout_s
        status = ""
        while status != "ok" and asyncio.get_running_loop().time() < until:
            status, _ = await leader_client.ask("members", change, node)
            await asyncio.sleep(0.3)
        leader_client.close()
        return status == "ok"

    def _leader_client(self) -> LeaderClient:
        """Return a new client of the leader.  Each fault needs its own, because faults overlap."""
        return LeaderClient(self.cluster, self.random, self._plan.response_timeout_s)


async def run(
    cluster: Cluster, plan: Plan, history: Recorder, random: Random, own_faults: OwnFaults | None = None
) -> Report:
    """Run the whole scenario.  Raises Violated."""
    return await Run(cluster, plan, history, random).run(own_faults)
