"""The faults of the store's scenario.  Several overlap in one round, and each undoes itself.

Each fault has nodes of its own, unless faults are *combined*.  Then a full disk may meet a node that has another fault, and
a crash may follow at once after a full disk or an operator's command.

Two copies cannot survive two losses.  So a round destroys data on one node at most, and the next round begins only when the
trees are equal again.  If a write may have only one copy, no round destroys data.
"""

import asyncio
from collections.abc import Callable, Sequence
from itertools import count, permutations
from random import Random
from typing import Any, Protocol

from chaos import timeline
from chaos.kv.checker import Timeline
from tooling.plurals import listed

FAULTS = {
    "crash": 1,
    "kill_two": 2,
    "power_loss": 1,
    "blackout": 4,
    "wipe": 1,
    "remove": 1,
    "pause": 1,
    "disk_full": 1,
    "partition": 0,
    "all_alone": 0,
    "one_way": 0,
    "flapping": 0,
    "clock_jump": 0,
    "join": 0,
    "leave": 0,
    "set_properties": 0,
}
"""Each fault is a method of Nemesis.  The number says how many nodes it needs for itself; a blackout takes fewer too."""
OF_OPERATORS = ("join", "leave", "remove", "set_properties", "change_n_val")
CRASH_CHANCE = 0.5
"""How often a crash follows at once, if faults are combined."""
RESTARTS = ("one", "each in turn", "all")
ALL_CRASH = ("under load", "during a start", "during a stop", "after a failed fsync")
STALLS = ("stall of one disk", "stall of all disks")
MEMBERS_MIN = 2
"""The faults of BETWEEN_MEMBERS need so many members."""
BETWEEN_MEMBERS = {"partition", "all_alone", "one_way", "flapping", "leave"}


class Harness(Protocol):
    """A cluster of simulated or real nodes."""

    def address_of(self, name: str) -> tuple[str, int]:
        """Return where a node serves Redis clients."""

    async def act(self, action: str, name: str) -> None:
        """Do something to a node: start, kill, wipe, and in the simulation the other things that Nemesis names."""

    def cut(self, source: str, target: str) -> None:
        """Let nothing pass from one node to another."""

    def heal(self, source: str, target: str) -> None: ...

    async def stats(self, name: str) -> dict[str, Any] | None:
        """Return a node's `/stats`, or None if it does not answer."""


class Nemesis:
    """Causes the faults.  It keeps `members` equal to the members that the ring must have when all changes are done.

    n             the N of the clients' bucket
    happened      the names of all faults so far
    properties    how many changes of the bucket's properties the cluster must remember
    """

    def __init__(
        self,
        harness: Harness,
        members: list[str],
        random: Random,
        syncs_always: bool,
        note: Callable[[str], None],
        n: int = 3,
        combines: bool = False,
    ) -> None:
        self.n = n
        self.happened = set[str]()
        self.properties = 0
        self._refused = {"remove"} if n == 1 else set()  # other buckets keep this N, so a removal would need --force
        self._harness = harness
        self._members = members
        self._random = random
        self._note = note
        self._combines = combines
        self._destructive = {"wipe", "remove"} if syncs_always else {"wipe", "remove", "power_loss"}
        self._new_names = (f"n{number}" for number in count(len(members) + 1))
        self._now = asyncio.get_running_loop().time
        self._unfit_to_leave: list[str] = []
        self._struck = set[str]()  # the nodes whose process has a fault in this round
        self.timeline = Timeline()
        self.log: list[str] = []

    async def round(self, faults: Sequence[str], seconds: tuple[float, float]) -> None:
        """Let `faults` overlap.  Each begins within the shorter of `seconds`, and lasts between the two."""
        random = self._random
        spared = random.sample(self._members, len(self._members))
        chosen = dict[str, list[str]]()
        staying = len(spared) - 1 if "leave" in faults else len(spared)
        copies = min(self.n // 2 + 1, staying)
        for fault in faults:
            is_too_much = fault in self._destructive and (copies < 2 or not self._destructive.isdisjoint(chosen))
            lacks_members = fault in BETWEEN_MEMBERS and len(self._members) < MEMBERS_MIN
            needed = min(FAULTS[fault], len(self._members)) if fault == "blackout" else FAULTS[fault]
            if needed <= len(spared) and not is_too_much and not lacks_members and fault not in self._refused:
                chosen[fault], spared = spared[:needed], spared[needed:]
        replaced = chosen.get("wipe", []) + chosen.get("remove", [])
        if self._combines and "disk_full" in chosen:
            chosen["disk_full"] = [random.choice([name for name in self._members if name not in replaced])]
        self._unfit_to_leave = replaced + chosen.get("disk_full", [])  # they may forget that they were asked to leave
        self._struck = {name for fault, victims in chosen.items() if fault != "disk_full" for name in victims}

        async def inject(fault: str, victims: list[str]) -> None:
            await asyncio.sleep(random.uniform(0, seconds[0]))
            duration = random.uniform(*seconds)
            self.record(fault, *victims, f"for {duration:.1f} s")
            await getattr(self, fault)(duration, *victims)

        if len(self._unfit_to_leave) == len(self._members):
            chosen.pop("leave", None)
        remembered = self.properties
        await asyncio.gather(*(inject(fault, victims) for fault, victims in chosen.items()))
        if "wipe" in chosen or "remove" in chosen or "disk_full" in chosen:  # only that node may have known a change
            self.properties = remembered

    def record(self, fault: str, *details: str) -> None:
        self.happened.add(fault)
        self.log.append(" ".join([fault, *details]))
        self._note(self.log[-1])

    async def _for_a_while(self, do: str, undo: str, seconds: float, name: str) -> None:
        await self._harness.act(do, name)
        await asyncio.sleep(seconds)
        await self._harness.act(undo, name)

    async def _maybe_crash_one_of(self, names: Sequence[str], seconds: float) -> None:
        """If faults are combined, perhaps crash one of these nodes now."""
        running = [name for name in names if name not in self._struck]
        if self._combines and running and self._random.random() < CRASH_CHANCE:
            name = self._random.choice(running)
            self._struck.add(name)
            self.record("crash", name, f"for {seconds:.1f} s")
            await self.crash(seconds, name)

    # Processes and disks

    async def crash(self, seconds: float, name: str) -> None:
        await self._for_a_while("kill", "start", seconds, name)

    async def kill_two(self, seconds: float, *names: str) -> None:
        await asyncio.gather(*(self.crash(seconds, name) for name in names))

    async def pause(self, seconds: float, name: str) -> None:
        await self._for_a_while("pause", "resume", seconds, name)

    async def disk_full(self, seconds: float, name: str) -> None:
        await self._harness.act("fill_disk", name)
        await asyncio.sleep(seconds)
        await self._maybe_crash_one_of([name], seconds / 4)
        await self._harness.act("free_disk", name)

    async def bad_reads(self, seconds: tuple[float, float]) -> None:
        """Let one disk answer each read with EIO for a while, or all, as if they were one.  That excuses no loss."""
        random = self._random
        await asyncio.sleep(random.uniform(0, seconds[0]))
        names = random.choice(([random.choice(self._members)], list(self._members)))
        duration = random.uniform(*seconds)
        self.record("bad_reads", *names, f"for {duration:.1f} s")
        await asyncio.gather(*(self._for_a_while("fail_reads", "allow_reads", duration, name) for name in names))

    async def stall(self, which: str, within_s: float) -> None:
        """Let disks stall for some seconds, beside the other faults.  `which` is in STALLS.  That excuses no loss."""
        await asyncio.sleep(self._random.uniform(0, within_s))
        names = list(self._members) if which == "stall of all disks" else [self._random.choice(self._members)]
        self.record(which, *names)
        await asyncio.gather(*(self._harness.act("stall_disk", name) for name in names))

    async def power_loss(self, seconds: float, name: str) -> None:
        if "power_loss" in self._destructive:
            self.timeline.destroyed.append(self._now())
            self.timeline.unnoticed.append(self._now())
        await self._for_a_while("power_loss", "start", seconds, name)

    async def blackout(self, seconds: float, *names: str) -> None:
        """Cut the power of most nodes at once if they wait for their disks, and otherwise kill them at once."""
        fault = self.crash if "power_loss" in self._destructive else self.power_loss
        await asyncio.gather(*(fault(seconds / 2, name) for name in names))

    async def wipe(self, seconds: float, name: str) -> None:
        self.timeline.destroyed.append(self._now())
        await self._for_a_while("wipe", "start", seconds / 4, name)

    async def clock_jump(self, seconds: float) -> None:
        for name in list(self._members):
            await self._harness.act("jump_clock", name)

    # The network

    async def _cut_for(self, seconds: float, paths: Sequence[tuple[str, str]]) -> None:
        for path in paths:
            self._harness.cut(*path)
        await asyncio.sleep(seconds)
        for path in paths:
            self._harness.heal(*path)

    async def partition(self, seconds: float) -> None:
        members = self._members
        few = self._random.sample(members, min(self._random.randint(1, 2), len(members) - 1))
        timeline.fault(f"a network partition separates {listed(sorted(few))} from the other nodes")
        await self._cut_for(
            seconds, [(one, other) for one in members for other in members if (one in few) != (other in few)]
        )
        timeline.repair("the network is healed")

    async def all_alone(self, seconds: float) -> None:
        await self._cut_for(seconds, list(permutations(self._members, 2)))

    async def one_way(self, seconds: float) -> None:
        paths = list(permutations(self._members, 2))
        await self._cut_for(seconds, self._random.sample(paths, min(self._random.randint(1, 6), len(paths))))

    async def flapping(self, seconds: float) -> None:
        for _ in range(4):
            await self.partition(seconds / 4)

    # Operators

    async def join(self, seconds: float) -> None:
        self._members.append(name := next(self._new_names))
        self._unfit_to_leave.append(name)
        await self._harness.act("start", name)
        await self._maybe_crash_one_of(self._members, seconds / 4)
        await asyncio.sleep(seconds / 2)

    async def leave(self, seconds: float) -> None:
        name = self._random.choice([name for name in self._members if name not in self._unfit_to_leave])
        self._members.remove(name)
        await self._harness.act("leave", name)
        await self._maybe_crash_one_of([name, *self._members], seconds / 4)
        await asyncio.sleep(seconds / 2)

    async def remove(self, seconds: float, name: str) -> None:
        self._members.remove(name)
        self.timeline.destroyed.append(self._now())
        await self._for_a_while("kill", "remove", seconds / 2, name)
        await self._maybe_crash_one_of(self._members, seconds / 4)
        await asyncio.sleep(seconds / 2)

    async def restart(self, which: str) -> None:
        """Stop and start members in order.  `which` is one of RESTARTS.  The checker excuses no loss for this."""
        self.record("restart", which)
        each = [[name] for name in self._random.sample(self._members, len(self._members))]
        for names in {"one": each[:1], "each in turn": each, "all": [self._members]}[which]:
            await asyncio.sleep(0.5)
            await asyncio.gather(*(self._for_a_while("stop", "start", self._random.random(), name) for name in names))

    async def crash_all(self, when: str) -> None:
        """Cut the power of all members if they wait for their disks, and otherwise kill them.  `when` is in ALL_CRASH.

        The checker excuses no loss for this.
        """
        self.record("crash_all", when)
        crash = "kill" if "power_loss" in self._destructive else "power_loss"

        async def on_all(action: str) -> None:
            await asyncio.gather(*(self._harness.act(action, name) for name in self._members))

        await asyncio.sleep(1.0)
        if when == "after a failed fsync" and crash == "power_loss":
            await on_all("fail_fsync")
            await on_all("start")  # as a supervisor does: without a reboot, which would empty the page cache
            await asyncio.sleep(2.0)

        if when == "during a start":
            await on_all("kill")
            await on_all(f"{crash} during start")
        elif when == "during a stop":
            await on_all(f"{crash} during stop")
        else:
            await on_all(crash)
        await on_all("start")

    async def set_properties(self, seconds: float) -> None:
        await self._harness.act("set_properties", "")
        self.properties += 1
        await self._maybe_crash_one_of(self._members, seconds / 4)

    async def change_n_val(self, n: int) -> None:
        """Change the bucket's N.  Reads may miss keys until the cluster has converged, so no client may be at work."""
        self.record("change_n_val", f"to {n}")
        await self._harness.act("change_n_val", str(n))
        self.n = n
