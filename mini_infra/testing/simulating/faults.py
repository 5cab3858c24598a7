"""Faults by seed: which fault hits which host, and when.

During a `sim.faults()` block, one nemesis breaks the application's hosts, and another breaks the servers.  Each has one
fault at a time, and repeats this:

    1. Wait     for a quiet period.  A burst of work could be over before that ends.  So the fault comes *early* if the
                application makes enough *steps* first, which are sends and commits (steps.py).
    2. Choose   a row of MIX, a victim, and a duration.
    3. Inject   the fault (injector.py).  Many bugs have a window of a millisecond, which a random time would miss.  So
                most faults of the application wait for a *moment*, such as just after the victim's next send.
    4. Undo     the fault after its duration.

search.py shrinks a failure by dropping faults, and the others should then stay as they are.  So each fault has a number and
its own random generator, and a dropped fault still takes its time.  A change of the order of draws changes every seed.
"""

import asyncio
import math
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from itertools import count
from random import Random
from typing import NamedTuple

from mini_infra.testing.simulating.decorator import Options
from mini_infra.testing.simulating.hosts import Hosts
from mini_infra.testing.simulating.injector import Action, Injected, Injector, one_of
from mini_infra.testing.simulating.steps import Moment, Steps, Trigger
from mini_infra.testing.simulating.story import Story
from simulation.process import running_host


class Target(Enum):
    """The hosts that a nemesis breaks."""

    APPLICATION = auto()
    SERVERS = auto()


class Row(NamedTuple):
    """A possible fault, and its weights: among the application's usual faults, among its early ones, and for servers."""

    action: Action
    moment: Moment
    application: int = 0
    early: int = 0  # a burst may have room for only one fault, so these favour the narrow windows
    servers: int = 0


MIX = (
    Row(Action.KILL,           Moment.ANY_TIME,     application=1,          servers=3),
    Row(Action.KILL,           Moment.BEFORE_SEND,  application=2, early=4),
    Row(Action.KILL,           Moment.AFTER_SEND,   application=3, early=4),
    Row(Action.KILL,           Moment.AFTER_COMMIT, application=2, early=4),
    Row(Action.PAUSE,          Moment.ANY_TIME,     application=1,          servers=2),
    Row(Action.PAUSE,          Moment.AFTER_SEND,   application=3, early=2),
    Row(Action.ISOLATE,        Moment.ANY_TIME,     application=1, early=1, servers=1),
    Row(Action.CUT_FROM_PEERS, Moment.ANY_TIME,                             servers=1),
    Row(Action.SPLIT_BRAIN,    Moment.ANY_TIME,                             servers=3),
    Row(Action.STOP,           Moment.ANY_TIME,     application=1,          servers=2),
    Row(Action.STOP,           Moment.AFTER_SEND,   application=2, early=2),
    # The application's files are on the real disk, where a simulated power failure could lose nothing.
    Row(Action.POWER_FAILURE,  Moment.ANY_TIME,                             servers=3),
)  # fmt: skip


class Traits(NamedTuple):
    """The kind under which the user chooses and counts an action, and the range of its duration."""

    kind: str
    duration_s: tuple[float, float]


ACTIONS = {
    # A restart is quick.  The others can outlast the timeouts after which the servers elect another leader.
    Action.KILL: Traits("kill", (0.1, 3)),
    Action.STOP: Traits("stop", (0.1, 3)),
    Action.POWER_FAILURE: Traits("power_failure", (0.1, 3)),
    Action.PAUSE: Traits("pause", (1, 12)),
    Action.ISOLATE: Traits("partition", (1, 12)),
    Action.CUT_FROM_PEERS: Traits("partition", (4, 14)),
    Action.SPLIT_BRAIN: Traits("partition", (4, 14)),
}
KINDS = sorted({traits.kind for traits in ACTIONS.values()})
APPLICATION_KINDS = {ACTIONS[row.action].kind for row in MIX if row.application}
# A test's servers reply before their fsync, as the originals do.  So a power failure would fail a correct application.
DEFAULT_KINDS = "kill", "pause", "partition", "stop"
LONGEST_S = max(traits.duration_s[1] for traits in ACTIONS.values())

QUIET_S = 0.5, 2.5  # the hosts get some work done between two faults, and even a block of seconds meets one
QUIET_STEPS = 1, 60  # an early fault may hit the first request of a burst, or one in its middle
MOMENT_TIMEOUT_S = 1.5  # a fault is given up if its moment does not come, since the victim may never send or commit
BUSY_S = 0.5  # a host counts as busy for so long after a step, to bridge its waits for replies
LEADER_CHANCE = 0.7  # most faults of a cluster hit a leader, because only that forces a failover
EARLY_SERVER_CHANCE = 0.25  # low, because a broken server stalls the burst that the application's fault should hit

# Only with `long_outages=True`:
LONG_OUTAGE_S = 300  # this outlasts heartbeats, and the 127 s for which Linux tries to connect
LONG_OUTAGE_CHANCE = 0.3  # the other faults stay short, so that the run still has many
SERVERS_ONLY_CHANCE = 0.5  # these seeds spare the application, because a kill would rescue a client that is stuck


class Fault(NamedTuple):
    """One fault, as the seed has chosen it.  It has no victim if the block allows no host of its target."""

    number: int
    action: Action
    moment: Moment
    victim: str | None
    duration_s: float


@dataclass
class Block:
    """One `async with sim.faults()`, at the source line `place`.  If `hosts` is None, faults may hit all hosts."""

    place: str
    hosts: Collection[str] | None
    kinds: Collection[str]
    longest_s: float
    began_at: float
    is_open: bool = True  # whether new faults may begin
    victims: set[str] = field(default_factory=set)

    @property
    def can_hit_application(self) -> bool:
        return not APPLICATION_KINDS.isdisjoint(self.kinds)

    def allowed(self, names: Sequence[str]) -> list[str]:
        """Return those of `names` that faults may hit."""
        return [name for name in names if self.hosts is None or name in self.hosts]


class Faults:
    """The faults of one run.  Only those whose numbers are in `chosen` happen; None stands for all."""

    options: Options  # run.py sets them when the test is called

    def __init__(self, hosts: Hosts, story: Story, chosen: Collection[int] | None) -> None:
        self._hosts = hosts
        self._world = hosts.world
        self._story = story
        self._chosen = chosen
        self._steps = Steps(hosts)
        self._injector = Injector(hosts, self._steps)
        self.happened: list[int] = []
        self.kinds: list[str] = []  # of each fault that has happened, by seed or by hand
        self.broken_listeners: set[str] = set()  # the victims that listened on a port, which the test may have called
        self._blocks: list[Block] = []
        self._nemeses: list[asyncio.Task[None]] = []
        self._active: dict[int, Injected] = {}  # by number
        # With even and odd numbers, the pace of one nemesis does not renumber the faults of the other.
        self._numbers = {Target.APPLICATION: count(0, 2), Target.SERVERS: count(1, 2)}

    async def _nemesis(self, block: Block, target: Target) -> None:
        """Inject one fault after the other into the hosts of `target`, until this task is cancelled."""
        for number in self._numbers[target]:
            random = self._world.random(f"fault {number}")
            row = self._draw_row(block, target, random, is_early=False)
            quiet_s = random.uniform(*QUIET_S)
            duration_s = random.uniform(*ACTIONS[row.action].duration_s)

            quiet_left_s = await self._wait_until_due(block, target, quiet_s, self._world.random(f"steps {number}"))
            if quiet_left_s and target is Target.APPLICATION:  # the fault is early, so other weights apply
                row = self._draw_row(block, target, random, is_early=True)
                duration_s = random.uniform(*ACTIONS[row.action].duration_s)

            fault = Fault(number, row.action, row.moment, self._draw_victim(block, target, random), duration_s)
            await self._inject_and_undo(block, self._perhaps_long_outage(block, fault, random), random)
            await asyncio.sleep(quiet_left_s)  # an early fault does not bring the later ones forward

    # 1. Wait

    async def _wait_until_due(self, block: Block, target: Target, quiet_s: float, random: Random) -> float:
        """Wait for `quiet_s`, or for a drawn number of steps.  Return the seconds of the quiet period that are left."""
        due = asyncio.Event()
        quiet_until = self._world.loop.now + quiet_s
        could_stall_burst = target is Target.SERVERS and self._candidates(block, Target.APPLICATION)
        ignores_steps = could_stall_burst and random.random() >= EARLY_SERVER_CHANCE
        steps_left = math.inf if ignores_steps else random.randint(*QUIET_STEPS)

        def count_step() -> None:
            """For the application, only the steps of possible victims count.  For servers, those of all clients do."""
            nonlocal steps_left
            if target is Target.SERVERS or running_host() in self._candidates(block, target):
                steps_left -= 1
                if steps_left == 0 and self._allows_early_fault(self._candidates(block, target)):
                    due.set()

        self._steps.listeners.append(count_step)
        self._world.network.call_at(quiet_until, due.set)
        await due.wait()
        self._steps.listeners.remove(count_step)
        return quiet_until - self._world.loop.now

    def _allows_early_fault(self, names: list[str]) -> bool:
        """Return whether these hosts may get an early fault.  `strict=False` spares those that a short test may call."""
        return self.options.strict or not any(map(self._world.network.has_listener, names))

    # 2. Choose

    def _draw_row(self, block: Block, target: Target, random: Random, *, is_early: bool) -> Row:
        """Return a row of MIX that has one of the block's kinds."""

        def weight(row: Row) -> int:
            if target is Target.SERVERS:
                return row.servers
            if not is_early:
                return row.application
            may_never_come = row.moment is Moment.AFTER_COMMIT and not self._steps.has_seen_commit
            return 0 if may_never_come else row.early

        rows = [row for row in MIX if ACTIONS[row.action].kind in block.kinds]
        return random.choices(rows, [weight(row) for row in rows])[0]

    def _draw_victim(self, block: Block, target: Target, random: Random) -> str | None:
        if target is Target.APPLICATION:
            return one_of(self._candidates(block, target), random)
        if not (clusters := [each for each in self._hosts.clusters.values() if block.allowed(each.hosts)]):
            return None
        cluster = random.choice(clusters)
        leaders = block.allowed(cluster.leaders()) if random.random() < LEADER_CHANCE else []
        return one_of(leaders or block.allowed(cluster.hosts), random)

    def _candidates(self, block: Block, target: Target) -> list[str]:
        """Return the hosts of `target` that faults may hit."""
        if target is Target.APPLICATION:
            return block.allowed(self._hosts.applications) if block.can_hit_application else []
        return block.allowed([name for cluster in self._hosts.clusters.values() for name in cluster.hosts])

    def _perhaps_long_outage(self, block: Block, fault: Fault, random: Random) -> Fault:
        """Return `fault`, or a long outage made of it.  That waits for no moment, since a miss would waste minutes."""
        is_possible = block.longest_s > LONGEST_S and fault.victim and self._hosts.is_awake(fault.victim)
        if is_possible and random.random() < LONG_OUTAGE_CHANCE:
            duration_s = random.triangular(LONGEST_S, block.longest_s, mode=block.longest_s)
            return fault._replace(moment=Moment.ANY_TIME, duration_s=duration_s)
        return fault

    # 3. Inject, and 4. Undo

    async def _inject_and_undo(self, block: Block, fault: Fault, random: Random) -> None:
        """Carry out a fault.  This takes its time even if the fault is dropped, has no victim, or misses its moment."""
        inject = partial(self._inject, block, fault, random)
        if fault.moment is Moment.ANY_TIME:
            waited_s = 0.0
            inject()
        else:
            waited_s = min(MOMENT_TIMEOUT_S, block.longest_s / 2)  # the fault may begin at once, so this time counts
            self._steps.trigger = Trigger(fault.victim, fault.moment, inject) if fault.victim else None
            await asyncio.sleep(waited_s)
            self._steps.trigger = None
        await asyncio.sleep(min(fault.duration_s, block.longest_s - waited_s))
        if fault.victim:
            await _wait_while(partial(self._hosts.is_stopping, fault.victim))
        self._undo(fault.number)

    def _inject(self, block: Block, fault: Fault, random: Random) -> None:
        """Begin a fault, unless it is dropped.  A host that is dead or paused already is left alone."""
        is_chosen = self._chosen is None or fault.number in self._chosen
        if not (is_chosen and block.is_open and fault.victim and self._hosts.is_awake(fault.victim)):
            return
        if self._world.network.has_listener(fault.victim):
            self.broken_listeners.add(fault.victim)
        injected = self._active[fault.number] = self._injector.inject(fault.action, fault.victim, fault.moment, random)
        self._story.add_fault(injected.beginning)
        self.happened.append(fault.number)
        self.kinds.append(ACTIONS[fault.action].kind)
        block.victims.add(fault.victim)

    def _undo(self, number: int) -> None:
        if injected := self._active.pop(number, None):
            self._story.add_fault(injected.ending)
            injected.undo()

    # The beginning and the end of a block

    def begin(self, place: str, hosts: Collection[str] | None, kinds: Collection[str], longest_s: float | None) -> None:
        """Begin a block.  Raises ValueError for bad arguments of `sim.faults`."""
        if self._nemeses:
            raise RuntimeError("sim.faults() is under way already")
        kinds = tuple(kinds)
        if not kinds or not set(kinds) <= set(KINDS):
            raise ValueError(f"kinds must be some of {KINDS}, but they are {kinds!r}")
        if longest_s is None:
            longest_s = LONG_OUTAGE_S if self.options.long_outages else LONGEST_S
        if not (isinstance(longest_s, int | float) and 0 < longest_s < math.inf):
            raise ValueError(f"longest must be a number of seconds above 0, but it is {longest_s!r}")
        if longest_s > LONGEST_S and not self.options.long_outages:
            raise ValueError(f"faults of more than {LONGEST_S} s need real TCP timeouts: @simulated(long_outages=True)")
        block = Block(place, hosts, kinds, longest_s, self._world.loop.now)
        if not block.can_hit_application and not self._candidates(block, Target.SERVERS):
            raise ValueError(f"{kinds[0]!r} hits only the servers that sim starts, but this block has none of them")
        self._blocks.append(block)
        targets = [Target.SERVERS] if self._spares_application(block) else [Target.APPLICATION, Target.SERVERS]
        self._nemeses = [asyncio.create_task(self._nemesis(block, target)) for target in targets]

    def _spares_application(self, block: Block) -> bool:
        """Return whether only servers get faults: because of the block's kinds, or in some seeds with long outages."""
        if not block.can_hit_application:
            return True
        if self.options.long_outages and self._candidates(block, Target.SERVERS):
            return self._world.random("only servers").random() < SERVERS_ONLY_CHANCE
        return False

    async def wind_down(self) -> None:
        """Wait for what outlasts a block's body: the application's first fault, long outages, and graceful shutdowns."""
        block = self._blocks[-1]
        loop = self._world.loop
        block.hosts = workers = self._candidates(block, Target.APPLICATION)  # no further fault picks a server

        def awaits_first_fault() -> bool:
            """A consumer's work may only begin when a short load has been sent."""
            is_busy = any(loop.now < self._steps.last_step_at(name) + BUSY_S for name in workers)
            return is_busy and block.victims.isdisjoint(workers) and loop.now < block.began_at + max(QUIET_S)

        if self._allows_early_fault(workers):
            await _wait_while(awaits_first_fault)
        block.is_open = False
        if self.options.long_outages:
            await _wait_while(lambda: self._active)
        await _wait_while(lambda: any(map(self._hosts.is_stopping, self._hosts.names)))

    def end(self) -> None:
        """End the block, and undo its active faults."""
        for nemesis in self._nemeses:
            nemesis.cancel()
        self._nemeses = []
        self._steps.listeners = []
        self._steps.trigger = None
        for number in list(self._active):
            self._undo(number)

    def empty_blocks(self) -> list[str]:
        """Return the places of the blocks that have met no fault.  A block in a loop needs one in any round."""
        met = {block.place for block in self._blocks if block.victims}
        return sorted({block.place for block in self._blocks} - met)


async def _wait_while(condition: Callable[[], object]) -> None:
    while condition():  # noqa: ASYNC110  a server's end sets no event
        await asyncio.sleep(0.05)
