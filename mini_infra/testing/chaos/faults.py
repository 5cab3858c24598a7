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

from mini_infra.testing.chaos.hosts import VERBS, Hosts, State
from mini_infra.testing.chaos.protocols import MOMENTS

KINDS = {"kill": ["kill"], "pause": ["pause"], "stop": ["stop"], "cut": ["cut", "isolate"]}
"""The verbs of each kind of fault.  To isolate differs from a cut only for a node that has peers."""
PASSES = (1, 4)
CALM_S = (0.0, 0.2)
IDLE_S = 7.0  # a connected worker without work for so long is idle; librdkafka commits every 5 s by default
FAILED_STARTS_MAX = 3
POLL_S = 0.05


class Faults:
    """Follows the plan of a seed.  `Chaos.faults` explains the arguments.  Raises ValueError if they allow no fault."""

    def __init__(
        self,
        hosts: Hosts,
        victims: list[str],
        kinds: Collection[str],
        moments: Collection[str] | None,
        longest: float,
        timeout_s: float,
        seed: int,
    ) -> None:
        self._hosts, self._named, self._longest, self._timeout_s = hosts, moments, longest, timeout_s
        self._random = Random(seed)
        self._workers = [name for name in victims if name in hosts.workers]
        nodes = [name for name in victims if name in hosts.nodes]
        possible = [
            each for each in MOMENTS if each.split()[1] in hosts.protocols and self._workers and "kill" in kinds
        ]
        if unknown := [each for each in moments or () if each not in possible]:
            raise ValueError(f"{unknown[0]!r} is no moment for these servers, hosts and kinds; they have {possible}")
        self._moments = possible if moments is None else list(moments)
        verbs = [] if moments else [verb for kind in KINDS if kind in kinds for verb in KINDS[kind]]
        self._round = [
            (verb, names)
            for group in (self._workers, nodes)
            for verb in verbs
            if (names := [name for name in group if verb != "isolate" or name in hosts.clusters])
        ]
        if not self._round and not self._moments:
            raise ValueError(f"no fault of the kinds {list(kinds)} applies to {victims}")
        self._load_ended, self._cancelled = threading.Event(), threading.Event()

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
        self._hosts.ask("aim", self._workers, aims)

    def _run(self) -> None:
        """Inject faults until the load has ended, one round is complete, and each moment was hit or given up."""
        self._wait(lambda state, _: self._has_worker(state), outlast_load=True)
        if len(self._hosts.state().unconnected) == len(self._hosts.workers):
            return
        self._run_round(self._cancelled)
        while not self._load_ended.wait(self._longest):
            self._aim()
            self._run_round(self._load_ended)
        self._wait(lambda state, _: not self._missed(state) and not self._silent(state))
        self._wait(lambda state, is_idle: is_idle or not (state.starting or _is_aiming(state)))

    def is_inconclusive(self, state: State) -> bool:
        """Return whether a named moment was missed, or no aimed kill has hit although all frames could be followed."""
        return bool(self._missed(state) if self._named else self._moments and not state.hit and not state.unreadable)

    def gaps(self, state: State) -> list[str]:
        """Return a sentence for each thing that the aimed kills have not examined."""
        unreadable = state.unreadable if self._moments else {}
        gaps = [f"Kills are unaimed for {name}, because a connection {why}." for name, why in unreadable.items()]
        gaps += [
            f"Kills are unaimed for {name}, because no worker has reached one of its moments."
            for name in self._silent(state)
        ]
        if missed := self._missed(state):
            advice = "Send more load, or wait longer for a worker that is slow to resume."
            if "kafka" in self._hosts.protocols:
                advice += "  A consumer resumes sooner with group.instance.id."
            gaps.append(f"These moments were missed: {', '.join(missed)}.  {advice}")
        return gaps

    def _missed(self, state: State) -> list[str]:
        """Return the moments without a kill that the test has named, or whose operation a worker has sent."""
        applicable = self._named or [each for each in self._moments if each.partition(" ")[2] in state.seen]
        return [moment for moment in applicable if moment not in state.hit]

    def _silent(self, state: State) -> list[str]:
        """Return the protocols in which no operation was seen.  One may still come, such as a periodic offset commit."""
        heard = {operation.split()[0] for operation in state.seen} | set(state.unreadable)
        return sorted({moment.split()[1] for moment in self._moments} - heard)

    def _has_worker(self, state: State) -> bool:
        """Return whether a worker has connected, or all have failed too often to hope for that."""
        exits = state.unconnected.values()
        return len(exits) < len(self._hosts.workers) or min(exits) >= FAILED_STARTS_MAX

    def _run_round(self, ended: threading.Event) -> None:
        has_work = True
        for verb, names in self._round:
            victim = self._random.choice(names)
            calm_s, seconds = self._random.uniform(*CALM_S), self._random.uniform(self._longest / 4, self._longest)
            has_work = has_work and self._wait_for_work()
            if not has_work:
                self._wait(lambda state, _: not state.starting)
            if ended.wait(calm_s):
                return
            if self._hosts.is_healthy(victim):  # a fault that the test has made stays as it is
                self._hosts.apply(verb, victim)
                ended.wait(seconds)
                self._hosts.apply(VERBS[verb][1], victim)

    def _wait_for_work(self) -> bool:
        """Wait until the workers are at work and no aimed kill is due.  Return False if the load seems to be used up."""
        before = self._hosts.state().activity

        def is_ready(state: State, is_idle: bool) -> bool:
            return is_idle or (state.activity > before and not state.starting and not _is_aiming(state))

        self._wait(is_ready)
        if self._hosts.state().activity > before or not self._load_ended.is_set():
            return True
        self._hosts.ask("tell", "No worker shows any work, so the next faults may meet no load.")
        return False

    def _wait(self, is_over: Callable[[State, bool], bool], outlast_load: bool = False) -> None:
        """Wait for `is_over(state, is_idle)`.  Give up if the aimed kills make no progress within the timeout."""
        aims, progress_at, busy_at = None, 0.0, 0.0
        while not self._cancelled.wait(POLL_S):
            state, now = self._hosts.state(), time.monotonic()
            if state.aims != aims or (outlast_load and not self._load_ended.is_set()):
                aims, progress_at, busy_at = state.aims, now, now
            if state.starting:
                busy_at = now
            if is_over(state, now > busy_at + IDLE_S) or now > progress_at + self._timeout_s:
                return


def _is_aiming(state: State) -> bool:
    """Return whether a kill still waits for an operation that the workers are known to send."""
    return any(moment.partition(" ")[2] in state.seen for moment in state.aims)
