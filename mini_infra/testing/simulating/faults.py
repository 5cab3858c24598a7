"""Faults by seed.  One series of faults hits the application, and another hits the servers, each one fault at a time.

    calm ──▶ due ──▶ (aimed: the host's next send or commit) ──▶ strike ──▶ undo ──▶ calm ...

A burst of work may be over before the calm is.  So a fault is also due after a drawn number of sends and commits.
Many bugs have a window of a millisecond, which a fault at a random time would miss.  So most faults of the application
are aimed: they wait for a host's next send or commit.

Each fault has a number, its own random generator, and its own span of time.  If a fault is dropped, the others
therefore mostly stay as they are.
"""

import asyncio
import math
import signal
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from random import Random

from mini_infra.testing.simulating.databases import DATABASES
from mini_infra.testing.simulating.decorator import Options
from mini_infra.testing.simulating.hosts import Hosts, between
from mini_infra.testing.simulating.story import Story
from simulation.process import OUTSIDE, RUNNING, running_host

AT_ANY_TIME, BEFORE_SEND, AFTER_SEND, AFTER_COMMIT = (
    "",
    " just before a send",
    " just after a send",
    " just after a commit",
)
OF_THE_APPLICATION = {
    # action, moment: weight
    ("kill", AT_ANY_TIME): 1,
    ("kill", BEFORE_SEND): 2,
    ("kill", AFTER_SEND): 3,
    ("kill", AFTER_COMMIT): 2,
    ("freeze", AT_ANY_TIME): 1,
    ("freeze", AFTER_SEND): 3,
    ("isolate", AT_ANY_TIME): 1,
    ("stop", AT_ANY_TIME): 1,
    ("stop", AFTER_SEND): 2,
}
IN_A_BURST = {  # of the application; a burst may have room for only one fault
    ("kill", BEFORE_SEND): 4,
    ("kill", AFTER_SEND): 4,
    ("kill", AFTER_COMMIT): 4,  # only if there has been a commit
    ("freeze", AFTER_SEND): 2,
    ("isolate", AT_ANY_TIME): 1,
    ("stop", AFTER_SEND): 2,
}
OF_THE_SERVERS = {
    ("kill", AT_ANY_TIME): 3,
    ("freeze", AT_ANY_TIME): 2,
    ("isolate", AT_ANY_TIME): 1,  # from everybody
    ("cut", AT_ANY_TIME): 1,  # from the other nodes, but not from its clients
    ("split", AT_ANY_TIME): 3,  # from everybody but one host of the application, which reaches no other node
    ("stop", AT_ANY_TIME): 2,
}
KINDS = {"kill": "kill", "freeze": "pause", "isolate": "cut", "cut": "cut", "split": "cut", "stop": "stop"}
"""For each action, the kind under which the user chooses and counts it."""
DEFAULT_KINDS = "kill", "pause", "cut"
SECONDS = {"kill": (0.1, 3), "stop": (0.1, 3), "freeze": (1, 12), "isolate": (1, 12), "cut": (4, 14), "split": (4, 14)}
"""How long each action lasts.  The longer faults outlast the timeouts after which the servers elect another leader."""
LONGEST_S, LONG_OUTAGE_S = 14, 300
CALM_S, CALM_STEPS = (0.5, 2.5), (1, 60)  # a step is a send or a commit
AIM_S, IDLE_S, POLL_S = 1.5, 0.5, 0.05
LEADER_CHANCE, LONG_CHANCE, ONLY_SERVERS_CHANCE = 0.7, 0.3, 0.5
EARLY_SERVER_CHANCE = 0.25  # an early fault of a server stalls the burst at which the other series aims
Undo = Callable[[], None]


@dataclass
class Block:
    """One `async with sim.faults()`, at the source line `place`.  If `hosts` is None, faults may hit all hosts."""

    place: str
    hosts: Collection[str] | None
    kinds: Collection[str]
    longest_s: float
    began_at: float
    is_open: bool = True
    victims: set[str] = field(default_factory=set)

    def among(self, names: Sequence[str]) -> list[str]:
        return [name for name in names if self.hosts is None or name in self.hosts]

    def draw(self, table: dict[tuple[str, str], int], random: Random) -> tuple[str, str]:
        """Return an action of one of this block's kinds, and its moment."""
        rows = [row for row in table if KINDS[row[0]] in self.kinds]
        return random.choices(rows, [table[row] for row in rows])[0]


class Faults:
    """The faults of one run.  Only those whose numbers are in `chosen` happen; None stands for all."""

    options: Options  # run.py sets them when the test is called

    def __init__(self, hosts: Hosts, story: Story, chosen: Collection[int] | None) -> None:
        self._hosts, self._world, self._story, self._chosen = hosts, hosts.world, story, chosen
        self.happened: list[int] = []
        self.kinds: list[str] = []  # of each fault that has happened, by seed or by hand
        self._blocks: list[Block] = []
        self._numbers = count(0, 2), count(1, 2)
        self._tasks: list[asyncio.Task[None]] = []
        self._undo: dict[int, Undo] = {}
        self._on_step: dict[bool, Callable[[], None]] = {}  # of each series, during its calm
        self._last_step: dict[str, float] = {}  # the time, by host
        self._has_commits = False
        self._aim: tuple[str, str, Callable[[], None]] | None = None  # the host, the moment, and what happens then
        self._doomed: str | None = None  # a host that is killed as soon as its present callback returns
        DATABASES.running_host, DATABASES.running_process = running_host, RUNNING.get
        DATABASES.on_commit = partial(self._stepped, AFTER_COMMIT)
        hosts.on_added = self._watch
        self._watch(OUTSIDE)

    # Blocks

    def begin(self, place: str, hosts: Collection[str] | None, kinds: Collection[str], longest_s: float | None) -> None:
        """Begin a block.  Raises ValueError for bad arguments of `sim.faults`."""
        if self._tasks:
            raise RuntimeError("sim.faults() is under way already")
        if not kinds or not set(kinds) <= set(KINDS.values()):
            raise ValueError(f"kinds must be some of {sorted(set(KINDS.values()))}, but they are {kinds!r}")
        if longest_s is None:
            longest_s = LONG_OUTAGE_S if self.options.long_outages else LONGEST_S
        if not (isinstance(longest_s, int | float) and 0 < longest_s < math.inf):
            raise ValueError(f"longest must be a number of seconds above 0, but it is {longest_s!r}")
        if longest_s > LONGEST_S and not self.options.long_outages:
            raise ValueError(f"faults of more than {LONGEST_S} s need real TCP timeouts: @simulated(long_outages=True)")
        self._blocks.append(block := Block(place, hosts, kinds, longest_s, self._world.loop.now))
        # A kill would rescue a client that a long outage has left stuck.  So some seeds spare the application.
        can_spare = self.options.long_outages and self._candidates(block, of_servers=True)
        only_servers = can_spare and self._world.random("only servers").random() < ONLY_SERVERS_CHANCE
        series = [True] if only_servers else [False, True]
        self._tasks = [asyncio.create_task(self._series(block, of_servers)) for of_servers in series]

    async def wind_down(self) -> None:
        """Wait for what outlasts a block's body: the application's first fault, long outages, and graceful shutdowns."""
        block, loop = self._blocks[-1], self._world.loop
        block.hosts = workers = self._candidates(block, of_servers=False)

        def awaits_first_fault() -> bool:
            """A consumer's work may only begin when a short load has been sent."""
            is_busy = any(loop.now < self._last_step.get(name, -math.inf) + IDLE_S for name in workers)
            return is_busy and block.victims.isdisjoint(workers) and loop.now < block.began_at + max(CALM_S)

        if self._may_be_early(workers):
            await _while(awaits_first_fault)
        block.is_open = False
        await _while(lambda: self._undo and self.options.long_outages)
        await _while(lambda: any(map(self._hosts.is_stopping, self._hosts.names)))

    def end(self) -> None:
        """End the block, and its present faults."""
        for task in self._tasks:
            task.cancel()
        self._tasks, self._on_step, self._aim = [], {}, None
        for number in list(self._undo):
            self._undo.pop(number)()

    def empty_blocks(self) -> list[str]:
        """Return the places of the blocks that have met no fault.  A block in a loop needs one in any round."""
        met = {block.place for block in self._blocks if block.victims}
        return sorted({block.place for block in self._blocks} - met)

    # Drawing

    async def _series(self, block: Block, of_servers: bool) -> None:
        for number in self._numbers[of_servers]:
            random = self._world.random(f"fault {number}")
            action, moment = block.draw(OF_THE_SERVERS if of_servers else OF_THE_APPLICATION, random)
            calm_s, seconds = random.uniform(*CALM_S), random.uniform(*SECONDS[action])
            calm_left_s = await self._until_due(block, of_servers, calm_s, self._world.random(f"steps {number}"))

            # Fit the fault to what is going on now.
            if calm_left_s and not of_servers:
                useless = {} if self._has_commits else {("kill", AFTER_COMMIT): 0}
                action, moment = block.draw(IN_A_BURST | useless, random)
                seconds = random.uniform(*SECONDS[action])
            victim = self._server(block, random) if of_servers else _one_of(self._candidates(block, False), random)
            can_be_long = block.longest_s > LONGEST_S and victim and self._hosts.is_awake(victim)
            if can_be_long and random.random() < LONG_CHANCE:  # it is not aimed, since a miss would waste minutes
                moment, seconds = AT_ANY_TIME, random.triangular(LONGEST_S, block.longest_s, mode=block.longest_s)
            aim_s = min(AIM_S, block.longest_s / 2) if moment else 0

            # Strike, wait, and undo.
            if victim and (self._chosen is None or number in self._chosen):
                strike = partial(self._strike, block, number, action, victim, moment, random)
                if moment:
                    self._aim = victim, moment, strike
                else:
                    strike()
            if moment:
                await asyncio.sleep(aim_s)
                self._aim = None
            await asyncio.sleep(min(seconds, block.longest_s - aim_s))
            if victim:
                await _while(partial(self._hosts.is_stopping, victim))
            self._undo.pop(number, lambda: None)()
            await asyncio.sleep(calm_left_s)

    async def _until_due(self, block: Block, of_servers: bool, calm_s: float, random: Random) -> float:
        """Wait for `calm_s`, or for a drawn number of sends and commits.  Return the seconds of the calm that are left."""
        due, counter, end = asyncio.Event(), count(1), self._world.loop.now + calm_s
        is_by_clock = of_servers and self._candidates(block, False) and random.random() >= EARLY_SERVER_CHANCE
        steps = None if is_by_clock else random.randint(*CALM_STEPS)

        def on_step() -> None:
            is_last = (of_servers or running_host() in self._candidates(block, False)) and next(counter) == steps
            if is_last and self._may_be_early(self._candidates(block, of_servers)):
                due.set()

        self._on_step[of_servers] = on_step
        self._world.network.call_at(end, due.set)
        await due.wait()
        del self._on_step[of_servers]
        return end - self._world.loop.now

    def _may_be_early(self, names: list[str]) -> bool:
        """A short test may call a server without retries.  So only a strict test has early faults of hosts that listen."""
        return self.options.strict or not any(map(self._world.network.has_listener, names))

    def _candidates(self, block: Block, of_servers: bool) -> list[str]:
        servers = [name for cluster in self._hosts.clusters.values() for name in cluster.hosts]
        return block.among(servers if of_servers else self._hosts.applications)

    def _server(self, block: Block, random: Random) -> str | None:
        if not (clusters := [each for each in self._hosts.clusters.values() if block.among(each.hosts)]):
            return None
        cluster = random.choice(clusters)
        leaders = block.among(cluster.leaders()) if random.random() < LEADER_CHANCE else []
        return _one_of(leaders or block.among(cluster.hosts), random)

    # Aiming

    def _watch(self, host: str) -> None:
        """See each send of `host` from now on."""
        self._world.network.write_filters[host] = self._may_send

    def _may_send(self) -> bool:
        self._reached(BEFORE_SEND)
        may_send = self._doomed != running_host()
        self._stepped(AFTER_SEND)
        return may_send

    def _stepped(self, moment: str) -> None:
        self._last_step[running_host()] = self._world.loop.now
        self._has_commits |= moment == AFTER_COMMIT
        for on_step in self._on_step.values():
            on_step()
        self._reached(moment)

    def _reached(self, moment: str) -> None:
        if self._aim and self._aim[:2] == (running_host(), moment):
            strike, self._aim = self._aim[2], None
            strike()

    # Striking

    def _strike(self, block: Block, number: int, action: str, victim: str, moment: str, random: Random) -> None:
        """Begin a fault, and note how to end it.  A host that is dead or frozen already is left alone."""
        hosts = self._hosts
        if not (block.is_open and hosts.is_awake(victim)):
            return
        undo: Undo
        if action == "kill":
            text, ending, undo = f"{victim} is killed{moment}.", f"{victim} starts again.", self._kill(victim)
        elif action == "stop":
            text, ending, undo = f"{victim} gets SIGTERM{moment}.", f"{victim} starts again.", self._stop(victim)
        elif action == "freeze":
            self._world.pause(victim)
            text, ending, undo = (
                f"{victim} is frozen{moment}.",
                f"{victim} goes on.",
                partial(self._world.resume, victim),
            )
        else:
            client = _one_of(hosts.applications, random) if action == "split" else None
            others = hosts.peers_of(victim) if action == "cut" else hosts.everybody
            paths = between([victim], [name for name in others if name != client])
            text = f"{victim} is cut off from {'everybody' if others == hosts.everybody else 'the other nodes'}."
            if client:
                peers = [name for name in hosts.peers_of(victim) if name != victim]
                paths += between([client], peers) if hosts.peers_of(victim) != hosts.everybody else []
                text = f"{victim} is cut off, and only {client} stays with it."
            hosts.cut(paths)
            ending, undo = f"{victim} is reachable again.", partial(hosts.mend, paths)

        def end() -> None:
            self._story.tell(ending)
            undo()

        self._story.tell(text)
        self.happened.append(number)
        self.kinds.append(KINDS[action])
        block.victims.add(victim)
        self._undo[number] = end

    def _stop(self, victim: str) -> Undo:
        """Shut a host down gracefully.  Without a handler, SIGTERM kills it."""
        if signal.SIGTERM not in self._world.host(victim).process.signal_handlers:
            return self._kill(victim)
        self._hosts.stop(victim)
        return partial(self._hosts.start, victim)

    def _kill(self, victim: str) -> Undo:
        """Kill a host, perhaps from the middle of its own code.

        Only an exception could leave that code, and it would run `finally` blocks.  So the code goes on to its next
        `await`, but what it sends meanwhile is lost, as bytes in the buffer of a dying machine are.
        """

        def kill() -> None:
            if self._doomed == victim:
                self._doomed = None
                self._hosts.kill(victim)

        def start() -> None:
            kill()
            self._hosts.start(victim)

        if running_host() == victim:
            self._doomed = victim
            self._world.pause(victim)
            self._world.network.call_later(0, kill)
        else:
            self._hosts.kill(victim)
        return start


async def _while(condition: Callable[[], object]) -> None:
    while condition():  # noqa: ASYNC110  a server's end sets no event
        await asyncio.sleep(POLL_S)


def _one_of(names: Sequence[str], random: Random) -> str | None:
    """Return one of `names`, or None.  This takes one draw however many they are, so that later draws stay the same."""
    place = random.random()
    return names[int(place * len(names))] if names else None
