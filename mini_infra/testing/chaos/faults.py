"""The faults of one `faults()` block.  A seed decides the plan, and the workers' traffic decides when it advances.

    aimed kills    two for each moment: one when it first occurs, and one after it has passed a few times
    a round        one fault of each kind for a worker, and then one of each kind for a node

The aimed kills are armed before the load begins, so that a short load cannot slip through.  The round gives way to them.
More rounds and more aimed kills follow while the load lasts.
"""

import threading
import time
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from random import Random

from mini_infra.testing.chaos.hosts import UNDO, Hosts, Verb
from mini_infra.testing.chaos.moments import MOMENTS, Moment
from mini_infra.testing.chaos.state import Kills, State

KINDS = {"kill": [Verb.KILL], "pause": [Verb.PAUSE], "stop": [Verb.STOP], "partition": [Verb.CUT, Verb.ISOLATE]}
"""The verbs of each kind of fault.  To isolate differs from a cut only for a node that has peers."""
PASSES = (1, 4)
CALM_S = (0.0, 0.2)
IDLE_S = 7.0  # a connected worker without work for so long is idle; librdkafka commits every 5 s by default
FAILED_STARTS_MAX = 3
POLL_S = 0.05


class Faults:
    """Follows the plan of a seed.  Raises ValueError if the arguments, which `Chaos.faults` explains, allow no fault.

    aims_kills   whether any kills are aimed
    named        if there are any, the plan is nothing but the kills at these moments, and none of them may be missed
    """

    def __init__(
        self,
        hosts: Hosts,
        victims: list[str],
        kinds: Collection[str],
        aims_kills: bool,
        named: Collection[str],
        longest: float,
        timeout_s: float,
        seed: int,
    ) -> None:
        self._hosts = hosts
        self._supervisor = hosts.supervisor
        self._longest = longest
        self._timeout_s = timeout_s
        self._random = Random(seed)
        self._workers = [name for name in victims if name in hosts.workers]
        nodes = [name for name in victims if name in hosts.nodes]
        can_aim = aims_kills and self._workers and "kill" in kinds
        known = {str(each): each for each in MOMENTS if can_aim and each.operation.protocol in hosts.protocols}
        if unknown := [each for each in named if each not in known]:
            raise ValueError(f"{unknown[0]!r} is no moment for these servers, hosts and kinds; they have {list(known)}")
        self._named = [known[each] for each in named]
        self._moments = self._named or list(known.values())
        verbs = [] if named else [verb for kind in KINDS if kind in kinds for verb in KINDS[kind]]
        self._round = [
            (verb, names)
            for group in (self._workers, nodes)
            for verb in verbs
            if (names := [name for name in group if verb is not Verb.ISOLATE or name in hosts.clusters])
        ]
        if not self._round and not self._moments:
            raise ValueError(f"no fault of the kinds {list(kinds)} applies to {victims}")
        self._load_ended = threading.Event()
        self._cancelled = threading.Event()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Follow the plan on a thread, and wait for it after the block.  An exception cancels the rest of the plan."""
        self._aim(0)
        with ThreadPoolExecutor(1) as thread:
            try:
                plan = thread.submit(self._run)
                yield
                self._load_ended.set()
                plan.result()
            finally:
                self._cancelled.set()
                self._load_ended.set()

    def _aim(self, *first: int) -> None:
        aims = {moment: [*first, self._random.randint(*PASSES)] for moment in self._moments}
        self._supervisor.aim_kills(self._workers, aims)

    def _run(self) -> None:
        """Inject faults until the load has ended, one round is complete, and each moment was hit or given up."""
        self._wait(lambda state, _: self._has_worker(state), outlast_load=True)
        if len(self._supervisor.state().unconnected) == len(self._hosts.workers):
            return
        self._run_round(self._cancelled)
        while not self._load_ended.wait(self._longest):
            self._aim()
            self._run_round(self._load_ended)
        self._wait(lambda state, _: not self._missed(state.kills) and not self._silent(state.kills))
        self._wait(lambda state, is_idle: is_idle or not (state.starting or _is_aiming(state.kills)))

    def is_inconclusive(self, kills: Kills) -> bool:
        """Return whether a named moment was missed, or no aimed kill has hit although all frames could be followed."""
        return bool(self._missed(kills) if self._named else self._moments and not kills.hit and not kills.unreadable)

    def gaps(self, kills: Kills) -> list[str]:
        """Return a sentence for each thing that the aimed kills have not examined."""
        unreadable = kills.unreadable if self._moments else {}
        gaps = [f"Kills are unaimed for {name}, because a connection {why}." for name, why in unreadable.items()]
        gaps += [
            f"Kills are unaimed for {name}, because no worker has reached one of its moments."
            for name in self._silent(kills)
        ]
        if missed := self._missed(kills):
            advice = "Send more load, or wait longer for a worker that is slow to resume."
            if "kafka" in self._hosts.protocols:
                advice += "  A consumer resumes sooner with group.instance.id."
            gaps.append(f"These moments were missed: {', '.join(map(str, missed))}.  {advice}")
        return gaps

    def _missed(self, kills: Kills) -> list[Moment]:
        """Return the moments without a kill that the test has named, or whose operation a worker has sent."""
        applicable = self._named or [each for each in self._moments if each.operation in kills.seen]
        return [moment for moment in applicable if moment not in kills.hit]

    def _silent(self, kills: Kills) -> list[str]:
        """Return the protocols in which no operation was seen.  One may still come, such as a periodic offset commit."""
        heard = {operation.protocol for operation in kills.seen} | set(kills.unreadable)
        return sorted({moment.operation.protocol for moment in self._moments} - heard)

    def _has_worker(self, state: State) -> bool:
        """Return whether a worker has connected, or all have failed too often to hope for that."""
        exits = state.unconnected.values()
        return len(exits) < len(self._hosts.workers) or min(exits) >= FAILED_STARTS_MAX

    def _run_round(self, ended: threading.Event) -> None:
        has_work = True
        for verb, names in self._round:
            victim = self._random.choice(names)
            calm_s = self._random.uniform(*CALM_S)
            seconds = self._random.uniform(self._longest / 4, self._longest)
            has_work = has_work and self._wait_for_work()
            if not has_work:
                self._wait(lambda state, _: not state.starting)
            if ended.wait(calm_s):
                return
            if self._hosts.is_healthy(victim):  # a fault that the test has made stays as it is
                self._hosts.apply(verb, victim)
                ended.wait(seconds)
                self._hosts.apply(UNDO[verb], victim)

    def _wait_for_work(self) -> bool:
        """Wait until the workers are at work and no aimed kill is due.  Return False if the load seems to be used up."""
        before = self._supervisor.state().kills.activity

        def is_ready(state: State, is_idle: bool) -> bool:
            return is_idle or (state.kills.activity > before and not state.starting and not _is_aiming(state.kills))

        self._wait(is_ready)
        if self._supervisor.state().kills.activity > before or not self._load_ended.is_set():
            return True
        self._supervisor.record("No worker shows any work, so the next faults may meet no load.")
        return False

    def _wait(self, is_over: Callable[[State, bool], bool], outlast_load: bool = False) -> None:
        """Wait for `is_over(state, is_idle)`.  Give up if the aimed kills make no progress within the timeout."""
        aims = None
        progress_at = 0.0
        busy_at = 0.0
        while not self._cancelled.wait(POLL_S):
            state = self._supervisor.state()
            now = time.monotonic()
            if state.kills.aims != aims or (outlast_load and not self._load_ended.is_set()):
                aims = state.kills.aims
                progress_at = now
                busy_at = now
            if state.starting:
                busy_at = now
            if is_over(state, now > busy_at + IDLE_S) or now > progress_at + self._timeout_s:
                return


def _is_aiming(kills: Kills) -> bool:
    """Return whether a kill still waits for an operation that the workers are known to send."""
    return any(moment.operation in kills.seen for moment in kills.aims)
