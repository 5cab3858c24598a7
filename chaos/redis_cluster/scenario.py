"""One run, while clients write all the time.  It has three phases, and the checker examines the data after each.

calm     the operator moves slots, fixes a broken move, replaces masters, and adds and removes nodes.  Nothing may be lost
outage   one master fails.  A minority must stop serving, and a majority must go on if the settings allow that
storm    faults overlap, and the operator goes on.  Then all is healed, and the open slots are fixed
"""

import asyncio
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from chaos import frame
from chaos.frame import Action, Violated, cancel, counted
from chaos.redis.wire import ReplyError
from chaos.redis_cluster.admin import Layout
from chaos.redis_cluster.clients import TAGS
from chaos.redis_ha.clients import FAILURES

if TYPE_CHECKING:
    from chaos.redis_cluster.simulated import SimulatedHarness

OPERATIONS = ("reshard", "manual failover", "add a master", "add a replica", "remove a node", "fix a move")
OUTAGES = ("kill", "power_loss", "pause", "partition", "bus partition")
FAULTS = (*OUTAGES, "one-way partition", "reset", "forced failovers", "stall_disk", "all disks stall")
RUSH_WRITES = 25  # of each client that writes without a rest, so that writes meet the short steps of an operation


@dataclass(frozen=True)
class Plan:
    operations: tuple[str, ...] = ()
    outage: str = ""
    storm: tuple[str, ...] = ()


@dataclass
class Report(frame.Report):
    acknowledged: int = 0
    lost: Counter[str] = field(default_factory=Counter)

    def rows(self) -> dict[str, object]:
        return {"acknowledged": self.acknowledged, "lost, by cause": counted(self.lost)}


class Run:
    def __init__(self, harness: SimulatedHarness, plan: Plan) -> None:
        self.harness = harness
        self.plan = plan
        self.report = Report()
        self.admin = harness.admin
        self.clients = harness.clients
        self.checker = harness.checker
        self.random = harness.world.random("scenario")
        self.note = harness.world.note
        self.timeout_s = harness.shape.timeout_s
        self.admin_timeout_s = 10 * self.timeout_s + 30
        self.tasks: list[asyncio.Task[None]] = []
        self.replaced: set[str] = set()  # by a manual failover

    async def run(self, *phases: Action) -> Report:
        """Play these phases, or the usual three.  Only the first one may lose nothing."""
        await self.harness.form(self.admin_timeout_s)
        for slot in TAGS:
            await self.clients.run([slot], think_s=0, count=5)
        for phase in phases or (self._calm, self._outage, self._storm):
            self._start_clients()
            await phase()
            await self._examine()
            self.checker.allows_losses = True
        return self.report

    def _start_clients(self) -> None:
        self.tasks = [asyncio.create_task(self.clients.run(list(TAGS), self.timeout_s / 4)) for _ in range(2)]

    async def _stop_clients(self) -> None:
        if errors := await cancel(self.tasks):
            raise errors[0]

    async def _agreed(self) -> Layout:
        layout: Layout = await self.admin.insist(self.admin.check, self.admin_timeout_s)
        return layout

    async def _examine(self) -> None:
        """Repair what the faults have left, see that every slot is served, and check the data.  Raises Violated."""

        async def fix() -> None:
            await self.admin.fix(TAGS)
            await self.admin.check()

        if self.checker.allows_losses:
            await self.admin.insist(fix, self.admin_timeout_s)
            self.checker.fixed()
        for slot in TAGS:
            await self._demand_write(slot, "after the faults")
        await self._stop_clients()
        await asyncio.sleep(self.harness.lag_s)
        self.report.lost = self.checker.examine(await self._agreed())
        self.report.acknowledged = sum(write.outcome == "acknowledged" for write in self.clients.writes)
        self.report.violations = self.checker.violations[:5]
        self.report.verify()

    async def _demand_write(self, slot: int, when: str) -> None:
        for _ in range(40):
            if await self.clients.write(slot):
                return
            await asyncio.sleep(self.timeout_s / 4)
        raise Violated(f"no progress {when}: slot {slot} takes no write")

    # -- the operator -----------------------------------------------------------------------------------------------

    async def _calm(self) -> None:
        for operation in self.plan.operations:
            try:
                await self._operate(operation, await self._agreed())
            except ReplyError as error:
                raise Violated(f"an operation fails without any fault: {error}") from None

    async def _operate(self, operation: str, layout: Layout) -> None:
        """Carry out an operation, if the layout allows it."""
        admin = self.admin
        choice = self.random.choice
        masters = [name for name, line in layout.items() if not line.master]
        replicas = [name for name in layout if name not in masters]
        if operation == "reshard" and len(masters) > 1:
            await self._move(choice(list(TAGS)), layout, masters)
        elif operation in ("fix a move", "fix a forgotten move") and len(masters) > 1:
            await self._fix_move(choice(list(TAGS)), layout, masters, is_forgotten="forgotten" in operation)
        elif operation == "manual failover" and replicas:
            master = layout[replica := choice(replicas)].master
            if master in self.replaced:  # the masters vote against the same one only once in this time
                await asyncio.sleep(2 * self.timeout_s + 0.5)
            self.replaced.add(master)
            self.note(f"operator: manual failover to {replica}")
            self._rush([slot for slot in TAGS if layout[master].owns(slot)])
            await admin.ask(replica, "CLUSTER", "FAILOVER")
            await admin.insist(partial(self._is_master, replica), 6)
        elif operation.startswith("add"):
            self.note(f"operator: {operation}")
            node = await self.harness.start_new()
            await admin.add_node(node, choice(masters) if operation == "add a replica" else "", self.admin_timeout_s)
            if operation == "add a master":
                await self._move(choice(list(TAGS)), await self._agreed(), [node])
        elif operation == "remove a node" and len(layout) > 1:
            await self._remove(admin.members[-1], layout, masters)

    async def _is_master(self, node: str) -> None:
        if (await self.admin.layout(node))[node].master:
            raise ValueError(f"{node} is still a replica")

    async def _move(self, slot: int, layout: Layout, targets: list[str]) -> None:
        source = next(name for name, line in layout.items() if line.owns(slot))
        target = self.random.choice([name for name in targets if name != source])
        self.note(f"operator: move slot {slot} from {source} to {target}")
        self.checker.moving[slot] = source, target
        self._rush([slot])
        await self.admin.move(slot, source, target)
        self.checker.moved(slot)

    async def _fix_move(self, slot: int, layout: Layout, masters: list[str], *, is_forgotten: bool) -> None:
        """Break a move off, and fix the slot.  The clients rest, because `fix` serves the slot before it has all keys.

        If the source has forgotten the move, a PING between two steps of `fix` makes it delete its keys, as in Redis.
        So no seed draws that case, and the operator does not stall in it.
        """
        admin = self.admin
        source = next(name for name, line in layout.items() if line.owns(slot))
        target = self.random.choice([name for name in masters if name != source])
        await self._stop_clients()
        await asyncio.sleep(self.harness.lag_s)  # their last writes arrive
        self.note(f"operator: move most keys of slot {slot} from {source} to {target}, and fix it")
        await admin.move_most(slot, source, target)
        if is_forgotten:
            await admin.ask(source, "CLUSTER", "SETSLOT", slot, "STABLE")
            await admin.fix([slot])
        else:
            await admin.fix([slot], stall_s=self.random.choice((0, self.timeout_s)))
        await self._agreed()
        self._start_clients()

    async def _remove(self, node: str, layout: Layout, masters: list[str]) -> None:
        """Remove a replica, or a master that has only single slots and no replica."""
        ranges = layout[node].ranges
        if all(each.isdigit() for each in ranges) and all(line.master != node for line in layout.values()):
            for slot in ranges:
                await self._move(int(slot), await self._agreed(), masters)
            await self._agreed()
            self.note(f"operator: remove {node}")
            await self.admin.del_node(node)

    def _rush(self, slots: list[int]) -> None:
        self.tasks += [asyncio.create_task(self.clients.run(slots, 0, RUSH_WRITES)) for _ in range(2) if slots]

    # -- the nemesis ------------------------------------------------------------------------------------------------

    async def _outage(self) -> None:
        if not (outage := self.plan.outage):
            return
        layout = await self._agreed()
        owners = {slot: name for slot in TAGS for name, line in layout.items() if line.owns(slot)}
        followed = [slot for slot in TAGS if any(line.master == owners[slot] for line in layout.values())]
        slot = self.random.choice(followed or list(TAGS))
        victim = owners[slot]
        voters = sum(bool(line.ranges) for line in layout.values())
        self.note(f"fault: {outage} of the master {victim}")
        self.harness.begin(outage, [victim])
        await asyncio.sleep(1.5 * self.timeout_s + 1)
        if "partition" in outage and voters > 1:
            with suppress(ReplyError):
                await self.admin.ask(victim, "SET", f"{{{TAGS[slot]}}}brief", "x", "PX", 50)
                raise Violated(f"{victim} still takes writes in a minority")
        if voters > 2 and followed:
            await self._demand_write(slot, "during the outage of a master with a replica")
        elif voters > 2 and not self.harness.shape.needs_full_coverage:
            await self._demand_write(next(each for each in TAGS if owners[each] != victim), "during an outage")
        self.harness.heal()

    async def _storm(self) -> None:
        harness = self.harness
        random = self.random
        members = self.admin.members
        with harness.wrong_clocks():
            for fault in self.plan.storm:
                operating = asyncio.create_task(self._try_to_operate())
                await asyncio.sleep(random.uniform(0, 100) * harness.world.network.options.latency_mean_s)
                side = random.sample(members, random.randint(1, max(1, len(members) // 2)))
                self.note(f"fault: {fault} of {', '.join(side)}")
                if fault == "forced failovers":  # all replicas at once, so that they ask in the same epoch
                    requests = (self.admin.ask(node, "CLUSTER", "FAILOVER", "FORCE") for node in members)
                    await asyncio.gather(*requests, return_exceptions=True)
                else:
                    harness.begin(fault, side)
                await asyncio.sleep(random.choice((0.1, 1, 2.5)) * self.timeout_s)
                if random.random() < 0.7:
                    harness.heal()
                    await asyncio.sleep(random.choice((0, 1, 3)))
                await operating
        harness.heal()

    async def _try_to_operate(self) -> None:
        """Move a slot or replace a master, as one node sees the cluster.  A move that fails leaves its slot open."""
        with suppress(*FAILURES):
            layout = await self.admin.layout(self.random.choice(self.admin.members))
            masters = [name for name, line in layout.items() if not line.master]
            slot = self.random.choice(list(TAGS))
            is_stable = slot not in self.checker.moving and any(line.owns(slot) for line in layout.values())
            if self.random.random() < 0.7 and len(masters) > 1 and is_stable:
                await self._move(slot, layout, masters)
            else:
                await self.admin.ask(self.random.choice(self.admin.members), "CLUSTER", "FAILOVER")
