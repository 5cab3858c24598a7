"""Publishers and consumers use random nodes of a cluster, while nodes fail.

    1  outages   one fault at a time, with a witness on each node.  The clients of a majority notice only a pause, and
                 get the deliveries that the others held.  A minority confirms nothing, and closes its clients in time.
                 A short stall of some disks, or a long one of all, closes no client and causes no election
    2  a flood   a backlog above the limit blocks publishers on every node, until a consumer has taken it
    3  a storm   faults of all nodes, which overlap, and then a full or a lost disk, or an absence that outlasts the
                 log; no progress is demanded (nemesis.py)
    4  stops     one node, each in turn, or all get SIGTERM and start again.  In 3 and 4, clocks may be wrong
    5  a sleep   of all nodes, for longer than a lease.  Transient queues stay, and exclusive ones go
    6  the calm  every node must serve again, and every queue is read to its end (checker.py)
    7  a death   of a client inside its commit.  The transaction counts wholly or not at all (dying_client.py)
    8  a change  of a durable queue is answered, and all nodes lose their power at once.  The change holds
    9  a name    is used again, after its queue was deleted while the queue's node was down.  No old message returns

All the time a prober checks bindings (clients.py), and fuzzers may send random methods (fuzzer.py).
The same scenario runs on real processes (real.py), where it has only outages, and in the simulator (simulated.py).
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import cycle
from random import Random
from typing import ClassVar, Protocol

from chaos import timeline
from chaos.frame import Action, Note, Streams, Violated, cancel, counted, fork, wait_until
from chaos.rabbit import scenario
from chaos.rabbit.base_run import BaseRun
from chaos.rabbit.clients import LOST, Subscription, Workload
from chaos.rabbit.owners import PERSISTENT
from chaos.rabbit.progress import check_blocked
from chaos.rabbit.queues import NEWS, Queue, count_ready
from chaos.rabbit.wire import Client, Fault, Refused
from chaos.rabbit_cluster.checker import History
from chaos.rabbit_cluster.clients import Prober, Witness
from chaos.rabbit_cluster.fuzzer import Fuzzer
from chaos.rabbit_cluster.queues import PULSE, QUEUES, QUORUM, declare
from chaos.timeline import Moment
from chaos.violations import Severity, with_story

FAULTS = {
    "kill": "killed",
    "stop": "stopped",
    "power_loss": "left without power",
    "pause": "frozen",
    "split": "cut off",
}
VICTIMS = ("leader", "follower", "minority", "majority")
"""The choices for the nodes that fail in an outage.  The minority is the largest possible one, and includes the leader."""
CONNECTION_FORCED = 320
NOT_FOUND = 404
RESOURCE_LOCKED = 405
LATE_S = 1.0
FLOOD = Queue("flood", arguments=QUORUM)
REUSED = "reused"
CHANGES = ("declare", "purge", "delete")
CHANGED = "changed"


class Harness(Protocol):
    """The nodes, which have the numbers 1, 2, 3 and so on.  A fault is a key of FAULTS."""

    nodes: Sequence[int]

    async def connect(self, node: int) -> Streams: ...
    async def leader(self) -> int | None: ...
    async def inject(self, fault: str, nodes: Sequence[int]) -> None: ...
    async def repair(self, fault: str, nodes: Sequence[int]) -> None: ...


@dataclass(frozen=True)
class Plan:
    """The load and the faults of one run.  Times are in seconds.

    outages         a key of FAULTS and one of VICTIMS for each; they are repeated until `seconds` have passed
    pauses_max_s    for a fault, the longest pause of confirms that the clients of a majority may see
    pause_after_s   the nodes' setting `cluster_pause_after`
    backlog_limit   the nodes' setting `cluster_backlog_limit`, if there is a flood; otherwise 0
    timeout_s      how long anything may take that must happen
    late_s          a minority may close its clients this much later than `pause_after_s`
    """

    outages: tuple[tuple[str, str], ...] = ()
    seconds: float = 0.0
    pauses_max_s: dict[str, float] = field(default_factory=dict)
    pause_after_s: float = 5.0
    backlog_limit: int = 0
    timeout_s: float = 40.0
    routes: tuple[str, ...] = (NEWS,)
    publishers: int = 2
    consumers: int = 2
    workload: Workload = field(default_factory=Workload)
    late_s: float = field(default=LATE_S, repr=False)


@dataclass
class Report(scenario.Report):
    """The numbers of one server's report, and for each outage how long confirms have paused."""

    MAY_BE_LOST: ClassVar[str] = "automatic acks, a lost disk, and dead letters before an upgrade of the log"

    pauses_s: dict[str, list[float]] = field(default_factory=dict)

    def rows(self) -> dict[str, object]:
        rows = super().rows() | {"faults": counted(self.faults)}
        del rows["longest unavailability"]
        rows["confirms paused"] = "for so many seconds in each outage"
        return rows | {f"  {name}": " ".join(f"{each:.2f}" for each in times) for name, times in self.pauses_s.items()}


class Run(BaseRun):
    """One run on a harness whose nodes have been started."""

    history: History

    def __init__(self, harness: Harness, plan: Plan, random: Random, note: Note) -> None:
        super().__init__(History(), plan.workload, (*plan.routes, PULSE), random, plan.timeout_s)
        self.harness = harness
        self.plan = plan
        self.note = note
        self.routes = plan.routes
        self._old_leader = 0  # the leader before the present outage
        self.report, self.prober = Report(), Prober(self, fork(random))
        self.rounds = timeline.rounds_of(len(plan.outages), seconds=plan.seconds or None)

    async def join(self) -> tuple[Client, int]:
        """Return a new connection to a random node, and the number of that node."""
        node = self._random.choice(self.harness.nodes)
        return await Client.connected(partial(self.harness.connect, node)), node

    async def run(self, storm: Action | None = None, fuzzers: Sequence[Fuzzer] = ()) -> Report:
        """Play the plan and then the `storm`, and return the report."""
        publishers, consumers = self._clients(self.plan.publishers, self.plan.consumers)
        tasks: list[asyncio.Task[None]] = []
        try:
            await self.until_stable()
            await self._until(self._declared, "the queues to be declared")
            publishing = [asyncio.create_task(each.run()) for each in publishers]
            publishing += [asyncio.create_task(each) for each in (self.prober.run(), *(it.run() for it in fuzzers))]
            consuming = [asyncio.create_task(each.run()) for each in consumers]
            tasks += [*publishing, *consuming, asyncio.create_task(self._play(storm, publishing, consuming))]
            await self._supervise(tasks)
        except (Violated, Fault) as broken:
            self.report.violations.append(str(broken))
        finally:
            await cancel(tasks)
        self.report.tally(self.history)
        return self.report

    async def _declared(self) -> bool:
        """Declare each classic queue through its home, and the quorum queues through the first node."""
        for node in self.harness.nodes:
            async with self._client_of(node) as client:
                await declare(client, [queue for queue in self.queues if (queue.home or 1) == node])
        return True

    async def _play(
        self, storm: Action | None, publishers: list[asyncio.Task[None]], consumers: list[asyncio.Task[None]]
    ) -> None:
        plan = self.plan
        for (fault, whom), _ in zip(cycle(plan.outages), self.rounds):
            await self._outage(fault, whom)
            if self.history.wrong_deliveries:
                break  # a further fault would only blur the story
        if plan.backlog_limit:
            await self._flood()
        if storm is not None:
            await storm()
        self.note("all faults have ended")
        await self.until_stable()
        await self._until(self._all_reachable, "every node to reach every queue")
        self.history.calm_at = self.now()
        await asyncio.sleep(4 * plan.workload.think_s)
        await self._read_everything(publishers, consumers)
        self.history.verify()

    async def _drain_all(self) -> None:
        """Read every queue to its end, after the deliveries of closed connections are back.  Raises Violated.

        A node may still be returning them.  It answers a question about a queue only after its earlier commands.
        """
        await self._until(self._all_reachable, "every node to return the deliveries of its closed connections")
        await super()._drain_all()

    # Outages

    async def _outage(self, fault: str, whom: str) -> None:
        """Cause one fault and end it, and check what the witnesses saw.  Raises Violated."""
        nodes = self.harness.nodes
        name = f"{whom} {FAULTS[fault]}"
        async with self._witnesses() as witnesses:
            self._old_leader = await self.until_stable()
            victims = self._choose(whom, self._old_leader)
            self.note(f"fault: the {whom} is {FAULTS[fault]}, which is node {' and '.join(map(str, victims))}")
            self.report.faults[name] = self.report.faults.get(name, 0) + 1
            self.history.first_fault_at = min(self.history.first_fault_at, self.now())
            await self.harness.inject(fault, victims)
            began = self.now()
            # Of the nodes that still run, those of a majority must go on, and the others must give up.
            struck, spared = ([each for each in witnesses if (each.node in victims) is it] for it in (True, False))
            survivors: list[Witness] = []
            running_sides = (struck, spared) if fault == "split" else (spared,)
            for side in running_sides:
                if 2 * len(side) > len(nodes):
                    survivors = side
                else:
                    await self._check_minority(side, began)
            if survivors:
                await self._check_majority(survivors, [each for each in witnesses if each not in survivors], began)
            await self.harness.repair(fault, victims)
            leader = await self.until_stable()
            timeline.reaction(f"all nodes serve again, and rabbit-{leader} is the leader")
            # Neither the fault nor its end may have disturbed the survivors.
            for witness in survivors:
                await self._check_survivor(witness)
            if survivors:
                pause_s = max(each.longest_pause_s() for each in survivors)
                self.report.pauses_s.setdefault(name, []).append(pause_s)
                self.report.longest_unavailability_s = max(self.report.longest_unavailability_s, pause_s)
                self.note(f"  confirms paused for {pause_s:.2f} s, and all nodes serve again")
                if pause_s > self.plan.pauses_max_s.get(fault, pause_s):
                    self.report.violations.append(f"{name}: confirms paused for {pause_s:.2f} s")

    async def check_stall(self, stall: Callable[[], Awaitable[bool]]) -> None:
        """Let disks stall.  Raises Violated if `stall` returns True, but has closed or nacked a client, or cost a leader."""
        async with self._witnesses() as witnesses:
            leader = await self.until_stable()
            self.report.faults["stall"] = 1
            self.note("fault: disks stall")
            if not await stall():
                return
            ended = self.now()

            def have_gone_on() -> bool:
                return all(each.error or each.confirmed_since(ended) for each in witnesses)

            await wait_until("confirms after a stall", have_gone_on, self.calm_s)
            for witness in witnesses:
                await self._check_survivor(witness)
            if await self.until_stable() != leader:
                raise Violated(f"a stall has cost node {leader} its leadership")

    async def _tell_election(self) -> None:
        """Name the new leader, if there is one.  It is told as a repair, so that the stories of this round name it too."""
        leader = await self.harness.leader()
        if leader not in (None, self._old_leader):
            timeline.repair(f"  the majority has elected rabbit-{leader} as its leader")

    def _choose(self, whom: str, leader: int) -> list[int]:
        """Return the nodes that one of VICTIMS stands for."""
        nodes = self.harness.nodes
        random = self._random
        followers = random.sample([node for node in nodes if node != leader], len(nodes) // 2)
        majority = random.sample(nodes, len(nodes) // 2 + 1)
        return {
            "leader": [leader],
            "follower": followers[:1],
            "minority": [leader, *followers[1:]],
            "majority": majority,
        }[whom]

    @asynccontextmanager
    async def _witnesses(self) -> AsyncIterator[list[Witness]]:
        """Yield a witness for each node.  They all publish, and each holds a delivery."""
        async with AsyncExitStack() as stack:
            witnesses = []
            tasks = list[asyncio.Task[None]]()
            for node in self.harness.nodes:
                first, second = [await stack.enter_async_context(self._client_of(node, None)) for _ in range(2)]
                name = f"w{node}.{sum(self.report.faults.values()) + 1}"
                witnesses.append(Witness(name, self, fork(self._random), node, (first, second)))
            try:
                tasks += [asyncio.create_task(each.run()) for each in witnesses]
                for witness in witnesses:
                    await witness.subscription.open()
                    if not await witness.subscription.take(self.calm_s):
                        raise Violated(f"no progress before an outage: node {witness.node} delivers nothing")
                yield witnesses
            except LOST as error:
                raise Violated(f"a client of a node that must serve has failed: {error!r}") from None
            finally:
                errors = await cancel(tasks)
            if errors:
                raise errors[0]

    async def _check_minority(self, witnesses: list[Witness], began: float) -> None:
        """Raise Violated unless these nodes confirm nothing, close their clients in time, and admit none."""
        deadline = began + self.plan.pause_after_s + self.plan.late_s
        await asyncio.gather(*(each.acknowledge() for each in witnesses), return_exceptions=True)  # no reply may come

        def have_reacted() -> bool:
            return all(each.error or each.confirmed_since(began) for each in witnesses)

        with suppress(Violated):
            await wait_until("errors", have_reacted, deadline - self.now())
        for witness in witnesses:
            if witness.confirmed_since(began):
                text = f"node {witness.node} has confirmed a message without a majority"
                first = next(each for each in witness.messages if each.answer == "ack" and each.sent_at > began)
                found = Moment(first.answered_at, f"rabbit-{witness.node} confirms a message that no majority can have")
                raise Violated(with_story(text, Severity.LOST, "A minority has confirmed a message.", found))
            if not isinstance(witness.error, Refused) or witness.error.code != CONNECTION_FORCED:
                text = f"node {witness.node} has no majority, and sends {witness.error!r} in place of CONNECTION_FORCED"
                title = f"rabbit-{witness.node} has no majority, but does not close its clients with CONNECTION_FORCED."
                raise Violated(with_story(text, Severity.ERROR, title))
            if await self.serves(witness.node):
                raise Violated(f"node {witness.node} admits a client without a majority")
            timeline.reaction(f"rabbit-{witness.node} has confirmed nothing, and has closed its clients")

    async def _check_majority(self, survivors: list[Witness], others: list[Witness], began: float) -> None:
        """Raise Violated unless the survivors get confirms, and what the other witnesses held is delivered again."""
        names = " and ".join(f"rabbit-{each.node}" for each in survivors)
        try:
            await wait_until(
                "confirms", lambda: all(each.error or each.confirmed_since(began) for each in survivors), self.calm_s
            )
        except Violated:
            text = "no progress during an outage: the majority confirms nothing"
            raise self._stalled(text, f"{names} are a majority, but a confirm is still missing") from None
        await self._tell_election()
        if not any(each.error for each in survivors):
            pause_s = max(each.longest_pause_s() for each in survivors)
            timeline.reaction(f"{names} go on; their confirms paused for {pause_s:.1f} s")
        held = [delivery for each in others for delivery in each.subscription.reader.deliveries]
        async with self._client_of(survivors[0].node, None) as client:
            subscription = Subscription(self, client, survivors[0].node, QUEUES[PULSE], prefetch=50)
            await subscription.open()
            while any(self.history.deliveries[each.message.name, PULSE][-1] is each for each in held):
                if self.now() > began + self.calm_s:
                    text = "the deliveries of a node that is down do not come again"
                    raise self._stalled(text, "the messages that its consumers held are still not delivered again")
                if await subscription.take(1.0):
                    subscription.settle(max(subscription.held), "ack")
        timeline.reaction("they redeliver what a consumer on the failed node had not acknowledged")

    def _stalled(self, text: str, found: str) -> Violated:
        title = "The majority does not take over from a failed node."
        return Violated(with_story(text, Severity.ERROR, title, Moment(self.now(), found)))

    async def _check_survivor(self, witness: Witness) -> None:
        """Raise Violated if a client of the majority was closed or nacked.  Then let it acknowledge what it has held."""
        if witness.error or any(each.answer == "nack" for each in witness.messages):
            raise Violated(f"node {witness.node} was in the majority, and its client got {witness.error or 'a nack'!r}")
        await witness.acknowledge()

    async def _flood(self) -> None:
        """Exceed the limit of the backlog, and restart a node.  Raises Violated unless all nodes block publishers."""
        nodes = self.harness.nodes
        random = self._random
        self.note("fault: the backlog exceeds its limit")
        async with self._client_of(random.choice(nodes)) as client:
            await declare(client, [FLOOD])
            await client.call("confirm.select", False)
            client.publish("", FLOOD.name, bytes(self.plan.backlog_limit + 1), False, {})
            await client.receive()
        restarted = [random.choice(nodes)]
        await self.harness.inject("kill", restarted)
        await self.harness.repair("kill", restarted)
        await self.until_stable()
        await asyncio.sleep(scenario.ALARM_AFTER_S)
        for node in nodes:
            async with self._client_of(node) as client:
                await check_blocked(client)
        async with self._client_of(random.choice(nodes)) as client:
            client.send("basic.ack", (await client.call("basic.get", 0, FLOOD.name, False)).arguments[0], False)
            await client.call("basic.get", 0, FLOOD.name, False)

    # A sleep of all nodes

    async def check_sleep(self, sleep: Action, declared_down: Collection[int]) -> None:
        """Let all nodes sleep.  Raises Violated unless each keeps its transient queue, and loses its exclusive one.

        declared_down   grows by the nodes that a leader declares down.  Only these may lose their transient queues
        """
        async with AsyncExitStack() as owners:
            for node in self.harness.nodes:
                await self._until(partial(self._declare_transient, node, owners), "transient queues to be declared")
            self.note("fault: all nodes sleep")
            await sleep()
            for node in self.harness.nodes:
                await self._until(partial(self._check_transient, node, declared_down), f"node {node} to wake up")

    async def _declare_transient(self, node: int, owners: AsyncExitStack) -> bool:
        """Give a node an exclusive queue, and a transient one with a message.  Return whether that is confirmed."""
        client = await owners.enter_async_context(self._client_of(node, None))
        await client.call("queue.declare", 0, f"exclusive-{node}", False, False, True, False, False, {})
        await client.call("queue.declare", 0, f"transient-{node}", False, False, False, False, False, {})
        await client.call("confirm.select", False)
        client.publish("", f"transient-{node}", b"", False, {})
        answer = await client.receive()
        return answer is not None and answer.method == "basic.ack"

    async def _check_transient(self, node: int, declared_down: Collection[int]) -> bool:
        """Check the queues of `_declare_transient`, and return True.  Raises Violated, or one of LOST."""
        if not await self._ready_in(f"transient-{node}", node) and node not in declared_down:
            raise Violated(f"node {node} was not declared down, but a sleep has lost its transient queue's message")
        if await self._ready_in(f"exclusive-{node}", node) is not None:
            raise Violated(f"an exclusive queue of node {node} has outlived its connection")
        return True

    async def _ready_in(self, queue: str, node: int) -> int | None:
        """Return how many messages a new client of this node could get from a queue, or None if there is no such queue."""
        async with self._client_of(node) as client:
            try:
                ready, _ = await count_ready(client, queue)
            except Refused as refusal:
                if refusal.code == NOT_FOUND:
                    return None
                if refusal.code == RESOURCE_LOCKED:
                    return 0
                raise
            return ready

    # Slow disks

    async def check_service_without(self, victim: int) -> None:
        """Raise Violated unless each other node confirms and delivers, for a quorum queue and for a classic one."""

        async def until_served(node: int, kind: str, arguments: Mapping[str, object]) -> None:
            passes = partial(self._passes_a_message, f"{kind}-{node}", node, arguments)
            await self._until(passes, f"node {node} to serve a {kind} queue without node {victim}")

        others = [node for node in self.harness.nodes if node != victim]
        await asyncio.gather(*(until_served(node, "quorum", QUORUM) for node in others))
        await asyncio.gather(*(until_served(node, "classic", {}) for node in others))

    async def leave_waste(self, node: int, waste_bytes: int) -> None:
        """Let the message log of a node hold one small message among settled large ones, so that it is compacted soon."""
        keeps = partial(self._fill, f"kept-{node}", node, {}, b"kept")
        passes = partial(self._passes_a_message, f"waste-{node}", node, {}, bytes(waste_bytes))
        for step in (keeps, passes, passes):
            await self._until(step, f"node {node} to serve a classic queue")

    async def _passes_a_message(
        self, queue: str, node: int, arguments: Mapping[str, object], body: bytes = b"served"
    ) -> bool:
        """Return whether a node confirms a message for a durable queue, and delivers one from it."""
        if not await self._fill(queue, node, arguments, body):
            return False
        async with self._client_of(node) as client:
            reply = await client.call("basic.get", 0, queue, True)
        return reply.method == "basic.get-ok"

    async def check_transient_queues(self, faults: Action) -> None:
        """Raise Violated unless a transient queue of each node keeps its confirmed message during the `faults`."""

        async def has_its_message(node: int) -> bool:
            if not await self._ready_in(f"transient-{node}", node):
                raise Violated(f"node {node} has not failed, and yet it has lost its transient queue's message")
            return True

        async with AsyncExitStack() as owners:
            for node in self.harness.nodes:
                await self._until(partial(self._declare_transient, node, owners), "transient queues to be declared")
        await faults()
        for node in self.harness.nodes:
            await self._until(partial(has_its_message, node), f"node {node} to serve its transient queue")

    # A power failure right after a reply

    async def check_change(self, change: str, blackout: Action) -> None:
        """Make one of CHANGES to a durable queue.  Raises Violated unless it holds after the `blackout` that follows."""
        home, other = self._random.sample(self.harness.nodes, 2)
        arguments = self._random.choice(({}, {}, QUORUM))
        if change != "declare":
            await self._until(partial(self._fill, CHANGED, home, arguments, b"old"), "a queue to change")

        async def is_answered() -> bool:
            async with self._client_of(other) as client:
                if change == "declare":
                    await client.call("queue.declare", 0, CHANGED, False, True, False, False, False, arguments)
                elif change == "purge":
                    await client.call("queue.purge", 0, CHANGED, False)
                else:
                    await client.call("queue.delete", 0, CHANGED, False, False, False)
            return True

        async def holds() -> bool:
            ready = await self._ready_in(CHANGED, home)
            expected = None if change == "delete" else 0
            if ready != expected:
                raise Violated(f"a power failure has undone an answered queue.{change}")
            return True

        await self._until(is_answered, f"an answer to queue.{change}")
        await blackout()
        await self._until(self._all_reachable, "all queues to be back")
        await self.until_stable()
        await self._until(holds, "the changed queue to be read")

    # A name that is used again

    async def check_reused_name(self, recreate_virtual_host: Callable[[int], Awaitable[bool]]) -> None:
        """Raise Violated unless a queue that is declared again has its own message, and not that of the deleted one.

        A classic queue cannot be deleted while its node is down, except with its virtual host.
        """
        random = self._random
        home, other = random.sample(self.harness.nodes, 2)
        new_home = random.choice((home, other))
        old_type, new_type = random.choices(({}, QUORUM), weights=(3, 1), k=2)
        await self._until(partial(self._fill, REUSED, home, old_type, b"old"), "an old queue")
        await self.harness.inject("kill", [home])
        await self._until(partial(recreate_virtual_host, other), "a new virtual host")
        await self.harness.repair("kill", [home])
        await self._until(partial(self._fill, REUSED, new_home, new_type, b"new"), "a new queue")
        await self.harness.inject("power_loss", [home])
        await self.harness.repair("power_loss", [home])
        await self._until(partial(self._read_reused, home), "the new queue to be read")

    async def _fill(self, queue: str, node: int, arguments: Mapping[str, object], body: bytes) -> bool:
        """Declare a durable queue through a node, and publish to it.  Return whether that is confirmed."""
        async with self._client_of(node) as client:
            await client.call("queue.declare", 0, queue, False, True, False, False, False, arguments)
            await client.call("confirm.select", False)
            client.publish("", queue, body, False, PERSISTENT)
            answer = await client.receive()
            return answer is not None and answer.method == "basic.ack"

    async def _read_reused(self, node: int) -> bool:
        async with self._client_of(node) as client:
            first = await client.call("basic.get", 0, REUSED, False)
        if first.body != b"new":
            found = "a message of the deleted one" if first.body else "lost its confirmed message"
            raise Violated(f"a queue that was declared again has {found}")
        return True

    # Waiting for the nodes

    async def until_stable(self) -> int:
        """Wait until every node admits clients, and return the leader.  Raises Violated if that takes too long."""
        deadline = self.now() + self.calm_s
        for node in self.harness.nodes:
            await self.until_it_serves(node)
        while (leader := await self.harness.leader()) is None:
            if self.now() > deadline:
                raise Violated("all nodes admit clients, but they agree on no leader")
            await asyncio.sleep(0.2)
        return leader

    async def _all_reachable(self) -> bool:
        """Ask each queue through each node, and return True.  Raises one of LOST."""
        for node in self.harness.nodes:
            async with self._client_of(node) as client:
                for queue in self.queues:
                    if queue.home or queue.name == PULSE:
                        await count_ready(client, queue.name)
        return True

    async def until_it_serves(self, node: int) -> None:
        await self._until(partial(self.serves, node), f"node {node} to admit clients")

    async def serves(self, node: int) -> bool:
        """Return whether a node admits a client now."""
        try:
            async with self._client_of(node):
                return True
        except LOST:
            return False

    @asynccontextmanager
    async def _client_of(self, node: int, seconds: float | None = 10.0) -> AsyncIterator[Client]:
        """Yield a connection to this node, for at most `seconds`.  Raises one of LOST."""
        async with asyncio.timeout(seconds):
            client = await Client.connected(partial(self.harness.connect, node))
            try:
                yield client
            finally:
                await client.hang_up()
