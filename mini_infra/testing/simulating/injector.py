"""What a fault does to its victim, and how it is undone.  faults.py decides which fault happens, and when."""

import signal
from collections.abc import Callable, Sequence
from enum import Enum, auto
from functools import partial
from random import Random
from typing import NamedTuple, assert_never

from mini_infra.testing.simulating.hosts import Hosts, Path, between
from mini_infra.testing.simulating.steps import Moment, Steps
from simulation.process import running_host


class Action(Enum):
    """What a fault does.  The last three are network partitions."""

    KILL = auto()  # SIGKILL, and later a new start
    STOP = auto()  # SIGTERM, and later a new start
    POWER_FAILURE = auto()  # the disk may lose what is not durable, and the peers get no reset; later a new start
    PAUSE = auto()  # SIGSTOP, and later SIGCONT
    ISOLATE = auto()  # the victim reaches nobody
    CUT_FROM_PEERS = auto()  # a node reaches its clients, but not the other nodes
    SPLIT_BRAIN = auto()  # a node reaches only one client, and that client reaches no other node


WHEN = {
    Moment.ANY_TIME: "",
    Moment.BEFORE_SEND: " just before a send",
    Moment.AFTER_SEND: " just after a send",
    Moment.AFTER_COMMIT: " just after a commit",
}
"""How the report words each moment."""


class Injected(NamedTuple):
    """A fault that has begun: the report's sentences for its beginning and its end, and the function that ends it."""

    beginning: str
    ending: str
    undo: Callable[[], None]


class Injector:
    """Carries out actions on the hosts of one run."""

    def __init__(self, hosts: Hosts, steps: Steps) -> None:
        self._hosts = hosts
        self._world = hosts.world
        self._steps = steps

    def inject(self, action: Action, victim: str, moment: Moment, random: Random) -> Injected:
        """Begin a fault now.  `moment` is only for the report."""
        hosts = self._hosts
        when = WHEN[moment]
        match action:
            case Action.KILL:
                return Injected(f"{victim} is killed{when}.", f"{victim} starts again.", self._kill(victim))
            case Action.STOP:
                return Injected(f"{victim} gets SIGTERM{when}.", f"{victim} starts again.", self._stop(victim))
            case Action.POWER_FAILURE:
                return Injected(f"{victim} loses its power.", f"{victim} starts again.", self._cut_power(victim))
            case Action.PAUSE:
                return Injected(f"{victim} is frozen{when}.", f"{victim} goes on.", self._pause(victim))
            case Action.ISOLATE:
                return self._cut_off(victim, hosts.everybody)
            case Action.CUT_FROM_PEERS:
                return self._cut_off(victim, hosts.peers_of(victim))
            case Action.SPLIT_BRAIN:
                client = one_of(hosts.applications, random)
                return self._split(victim, client) if client else self._cut_off(victim, hosts.everybody)
        assert_never(action)

    # Processes.  Each method returns the function that undoes it.

    def _kill(self, victim: str) -> Callable[[], None]:
        """Kill a host, perhaps from the middle of its own code.

        Only an exception could leave that code, and it would run `finally` blocks.  So the code goes on to its next
        `await`, but what it sends meanwhile is lost, as bytes in the buffer of a dying machine are.
        """

        def kill_if_dying() -> None:
            if self._steps.dying_host == victim:
                self._steps.dying_host = None
                self._hosts.kill(victim)

        def restart() -> None:
            kill_if_dying()
            self._hosts.start(victim)

        if running_host() == victim:
            self._steps.dying_host = victim
            self._world.pause(victim)  # none of its other callbacks may run before the kill
            self._world.network.call_later(0, kill_if_dying)
        else:
            self._hosts.kill(victim)
        return restart

    def _stop(self, victim: str) -> Callable[[], None]:
        """Shut a host down gracefully.  Without a handler, SIGTERM kills it."""
        if signal.SIGTERM not in self._world.host(victim).process.signal_handlers:
            return self._kill(victim)
        self._hosts.stop(victim)
        return partial(self._hosts.start, victim)

    def _cut_power(self, victim: str) -> Callable[[], None]:
        self._world.power_loss(victim)
        return partial(self._hosts.start, victim)

    def _pause(self, victim: str) -> Callable[[], None]:
        self._world.pause(victim)
        return partial(self._world.resume, victim)

    # Network partitions

    def _cut_off(self, victim: str, others: list[str]) -> Injected:
        whom = "everybody" if others == self._hosts.everybody else "the other nodes"
        return self._partition(victim, between([victim], others), f"{victim} is cut off from {whom}.")

    def _split(self, victim: str, client: str) -> Injected:
        everybody = self._hosts.everybody
        peers = self._hosts.peers_of(victim)
        paths = between([victim], [name for name in everybody if name != client])
        if peers != everybody:  # the victim is a node of a cluster
            paths += between([client], [name for name in peers if name != victim])
        return self._partition(victim, paths, f"{victim} is cut off, and only {client} stays with it.")

    def _partition(self, victim: str, paths: list[Path], sentence: str) -> Injected:
        self._hosts.cut(paths)
        return Injected(sentence, f"{victim} is reachable again.", partial(self._hosts.undo_cut, paths))


def one_of(names: Sequence[str], random: Random) -> str | None:
    """Return one of `names`, or None.  This takes one draw however many they are, so that later draws stay the same."""
    place = random.random()
    return names[int(place * len(names))] if names else None
