"""`mini_chaos`, which `mini chaos worker` uses too.  docs/worker-chaos.md lists what it offers."""

import inspect
import math
import os
import secrets
import sys
import time
import warnings
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from itertools import count, groupby
from typing import Any
from urllib.parse import urlsplit

from mini_infra.testing.chaos.exploring.explorer import Explorer
from mini_infra.testing.chaos.exploring.harness import Harness
from mini_infra.testing.chaos.exploring.jobs import Jobs
from mini_infra.testing.chaos.exploring.trials import Guarantee
from mini_infra.testing.chaos.faults import KINDS, Faults
from mini_infra.testing.chaos.hosts import Hosts, Relayed, Verb
from mini_infra.testing.chaos.steps import TCP
from mini_infra.testing.cluster import Cluster
from mini_infra.testing.conditions import only_asserts
from mini_infra.testing.link import checked_delay
from mini_infra.testing.remote import Remote
from mini_infra.testing.server import Server, ServerError

PROTOCOL_OF_PACKAGE = {"minikafka": "kafka", "minirabbit": "amqp", "miniredis": "redis", "miniredis.sentinel": "redis"}
USUAL_PORTS = {"postgres": 5432, "http": 80}  # of the services whose protocol has a parser
LOOPBACK = ("127.0.0.1", "localhost", "::1")
LONGEST_S = 2.0
TIMEOUT_S = 20.0
EVENTUALLY_S = 30.0
WAIT_S = 100.0
POLL_S = 0.1
TIMELINE_LINES_MAX = 36


class Inconclusive(Exception):
    """The test has not examined what it was meant to, so it must not pass."""


class Chaos:
    """Runs the user's workers, and breaks them and their servers.  The arguments come from pytest or the command line.

    say           shows the progress of `explore`
    command_for   returns the command that runs only the trial with some name
    trials        the names that such a command has given
    """

    def __init__(
        self,
        say: Callable[[str], None] = lambda line: print(line, file=sys.stderr),
        command_for: Callable[[str], str] = lambda name: f"explore(..., only=[{name!r}])",
        trials: Sequence[str] = (),
    ) -> None:
        self._remote = Remote("chaos/supervisor.py")
        self._remote.open()
        self._hosts = Hosts(self._remote)
        self._supervisor = self._hosts.supervisor
        self._say = say
        self._command_for = command_for
        self._trials = trials
        self._adopted: list[Server] = []
        self._service_ports: dict[tuple[str, int], int] = {}
        self._is_injecting = False
        self.has_explored = False
        self.summaries: list[str] = []  # what each `explore` and each `faults` has examined, to be shown after a pass

    def kill_workers(self) -> None:
        """Kill all workers, but keep the relays for the test's own clients."""
        self._supervisor.kill_workers()

    def close(self) -> None:
        """Kill all workers, and close the relays."""
        for node in self._adopted:
            node._supervisor = None
        self._remote.close()

    # -- servers and workers ------------------------------------------------------------------------------------------

    def via(self, server: Server | Cluster[Any] | str) -> str:
        """Make a server fixture, or any TCP server on the loopback, a part of the test.  Return the URL for the workers."""
        if not isinstance(server, Server | Cluster):
            return self._via_service(str(server))
        for node in (nodes := self.adopt(server)):
            name = node.name if isinstance(server, Cluster) else node.package.removeprefix("mini").removesuffix("store")
            if name in self._hosts.workers or self._hosts.nodes.setdefault(name, node) is not node:
                raise ValueError(f"this test has another host with the name {name!r}")
            if isinstance(server, Cluster) and len(nodes) > 1:
                self._hosts.clusters[name] = server
        name = server.name if isinstance(server, Cluster) else name
        protocol = PROTOCOL_OF_PACKAGE.get(nodes[0].package, "http")
        if self._hosts.servers.get(name) != Relayed(protocol, nodes):
            name = self._add_server(name, Relayed(protocol, nodes))
            self._supervisor.watch(name, [node.name for node in nodes], protocol)
        return server.url

    def _add_server(self, name: str, server: Relayed) -> str:
        """Return the name that the server gets.  The second of a kind is called NAME-2."""
        names = (f"{name}-{number}".removesuffix("-1") for number in count(1))
        name = next(each for each in names if each not in self._hosts.servers)
        self._hosts.servers[name] = server
        return name

    def adopt(self, server: Server | Cluster[Any]) -> list[Server]:
        """Take over the relays of a server, and return its nodes.  The plugin does that before any client connects."""
        if not server.has_link:
            raise ServerError(f"{server.name} has no relay: name its fixture, without _session, beside mini_chaos")
        nodes = server.nodes if isinstance(server, Cluster) else [server]
        for node in nodes:
            if node not in self._adopted:
                if any(node.name == other.name for other in self._adopted):
                    raise ValueError(f"this test has another server with the name {node.name!r}")
                self._adopted.append(node)
                node._hand_relay_to(self._remote)
        return nodes

    def _via_service(self, url: str) -> str:
        parts = urlsplit(url)
        kind = "postgres" if parts.scheme.startswith("postgres") else parts.scheme.partition("+")[0]
        target_port = parts.port or USUAL_PORTS.get(kind)
        if not kind or not target_port or parts.hostname not in LOOPBACK:
            raise ValueError(
                "a server is one of mini's, such as mini_redis, or a URL with a port on the loopback, "
                "such as postgresql://127.0.0.1:5432/shop, http://127.0.0.1:8000 or tcp://127.0.0.1:3306"
            )
        protocol = kind if kind in USUAL_PORTS else TCP
        key = (protocol, target_port)
        if key not in self._service_ports:
            name = self._add_server(kind, Relayed(protocol, []))
            self._service_ports[key] = self._supervisor.add_service(name, protocol, parts.hostname, target_port)
        port = self._service_ports[key]
        login, at, _ = parts.netloc.rpartition("@")
        return parts._replace(netloc=f"{login}{at}127.0.0.1:{port}").geturl()

    def start(
        self, *words: str | Sequence[object], env: Mapping[str, object] | None = None, cwd: str | os.PathLike[str] = "."
    ) -> None:
        """`start(name, command)` runs a new worker.  `start(*names)` starts dead hosts again, or all.

        `env` adds to the test's environment.  Raises OSError if the command cannot be run.
        """
        known = self._hosts.selected(())
        match words:
            case str(name), [_, *_] as command:
                if name in known:
                    raise ValueError(f"this test has another host with the name {name!r}")
                variables = {**os.environ, **{key: str(value) for key, value in (env or {}).items()}}
                self._supervisor.add_worker(name, list(map(str, command)), variables, os.path.abspath(cwd))
                self._hosts.workers.append(name)
            case _ if env is None and all(word in known for word in words):
                self._each(Verb.START, list(map(str, words)))
            case _:
                raise ValueError(
                    f'start() takes hosts out of {known}, or a name and a list: "worker", ["node", "a.js"]'
                )

    @staticmethod
    def eventually(condition: Callable[[], Any], timeout_s: float = EVENTUALLY_S) -> Any:
        """Return the first true result of `condition`.  Raises AssertionError after `timeout_s`.

        If `condition` fails an assertion, it is tried again, and the last such failure is a part of the message.
        """
        __tracebackhide__ = True
        deadline = time.monotonic() + checked_seconds("timeout_s", timeout_s)
        while True:
            try:
                result = condition()
                if inspect.iscoroutine(result):  # it would count as true
                    result.close()
                    raise TypeError("the condition of mini_chaos.eventually() cannot be async")
                if result or only_asserts(condition):
                    return result
                last = repr(result)
            except AssertionError as error:
                last = str(error)
            if time.monotonic() > deadline:
                raise AssertionError(f"the condition is not true after {timeout_s:g} s: {last}")
            time.sleep(POLL_S)

    # -- faults -------------------------------------------------------------------------------------------------------

    def explore(
        self,
        *,
        send: Callable[[int], object],
        done: Callable[[], Iterable[Any]],
        guarantee: str = Guarantee.EXACTLY_ONCE,
        accept: Collection[str] = (),
        only: Collection[str] = (),
        wait_s: float = WAIT_S,
        second_worker: bool = False,
        strict: bool = False,
    ) -> str:
        """Try one fault at a time at each step of each worker, and return the table of the verdicts.

        send            sends the job with this number
        done            lists the number of a job once for each time that it has had its effect
        guarantee       "exactly once", "at least once" or "at most once"
        accept          the names of trials that may lose their job
        only            the names of the trials to run; the default is all
        wait_s          how long to wait at the end for jobs that a broker still has
        second_worker   also try a slow and a frozen worker beside a second one, which is started if the test has none
        strict          do not pass if a connection of a worker has no relay

        Raises AssertionError if a trial fails twice, and Inconclusive if one has no verdict.
        """
        __tracebackhide__ = True
        if self._is_injecting or not self._hosts.workers:
            raise RuntimeError("explore() needs a worker from start(), and cannot run inside faults()")
        if guarantee not in list(Guarantee):
            raise ValueError(f"the guarantee is one of {list(map(str, Guarantee))}, but it is {guarantee!r}")
        if broken := [name for name in self._hosts.selected(()) if not self._hosts.is_healthy(name)]:
            raise RuntimeError(f"explore() needs hosts without faults, but {broken[0]} has one")
        only = self._trials or _names("only", only or None)
        accept = _names("accept", accept or None)
        checked_seconds("wait_s", wait_s)

        # A failure outweighs a gap: it is confirmed, whatever else is unknown.
        with closing(Jobs(send, done)) as jobs:
            self.has_explored = True
            harness = Harness(self._hosts, jobs, self._say)
            result = Explorer(harness, Guarantee(guarantee), wait_s, second_worker, strict).explore(only, accept)
        text = result.text(self._command_for)
        if result.has_failed:
            raise AssertionError(f'"{guarantee}" does not hold: {text}')
        if result.is_inconclusive:
            raise Inconclusive(f'"{guarantee}" is not shown: {text}')
        self.summaries.append(f'"{guarantee}" holds: {text}')
        return self.summaries[-1]

    @contextmanager
    def faults(
        self,
        *,
        hosts: Collection[str] | None = None,
        kinds: Collection[str] | None = None,
        longest: float = LONGEST_S,
        moments: Collection[str] | None = None,
        timeout_s: float = TIMEOUT_S,
        seed: int | None = None,
    ) -> Iterator[None]:
        """Break workers and servers during a block, and after it until the plan is done.  Then restore them all.

        hosts, kinds   limit the faults to these
        longest        the seconds that a fault lasts at most
        moments        inject nothing but kills at these moments, and fail if one is missed; with [], aim no kill
        timeout_s      how long to wait for a worker's start, or for its next moment
        seed           decides the plan; the default is a random one
        """
        __tracebackhide__ = True
        if self._is_injecting or not self._hosts.workers:
            raise RuntimeError("faults() needs a worker from start(), and cannot be nested")
        victims = self._hosts.selected(_names("hosts", hosts))
        kinds = _names("kinds", kinds) or KINDS
        if unknown := [kind for kind in kinds if kind not in KINDS]:
            raise ValueError(f"{unknown[0]!r} is no kind of fault; the kinds are {list(KINDS)}")
        seed = secrets.randbelow(10_000) if seed is None else seed
        limits = checked_seconds("longest", longest), checked_seconds("timeout_s", timeout_s)
        aims_kills = moments is None or bool(moments)
        named = _names("moments", moments or None)
        faults = Faults(self._hosts, victims, kinds, aims_kills, named, *limits, seed)

        # The block runs the load, and a thread follows the plan.
        self._supervisor.record(f"The faults begin, with seed={seed}.")
        self._is_injecting, earlier_faults = True, self._hosts.faults
        try:
            with faults.running():
                yield
        finally:
            self._is_injecting = False
            kills = self._supervisor.disarm()
            self._hosts.faults += len(kills.hit)

        # Say what the faults have examined, and what not.
        aimed = ", ".join(f"{number} {moment}" for moment, number in Counter(kills.hit).items()) or "none"
        self.summaries.append(f"faults: {self._hosts.faults - earlier_faults}; aimed kills: {aimed}; seed={seed}")
        self.require_evidence(earlier_faults, faults.gaps(kills) if faults.is_inconclusive(kills) else ())
        for gap in faults.gaps(kills):
            warnings.warn(f"mini_chaos: {gap}", stacklevel=3)

    def kill(self, *names: str) -> None:
        """End these hosts, or all, with SIGKILL.  They stay down until `start`."""
        self._each(Verb.KILL, names)

    def stop(self, *names: str) -> None:
        """Shut these hosts down gracefully, or all, with SIGTERM.  They stay down until `start`."""
        self._each(Verb.STOP, names)

    def pause(self, *names: str) -> None:
        """Freeze these hosts, or all that run, with SIGSTOP."""
        self._each(Verb.PAUSE, names)

    def resume(self, *names: str) -> None:
        """Let these hosts go on, or all."""
        self._each(Verb.RESUME, names)

    def partition(self, *names: str) -> None:
        """Cut each host off silently: a node from the rest of its cluster, and any other host from everybody else."""
        self._each(Verb.CUT, names)

    def slow(self, *names: str, delay_ms: float) -> None:
        """Delay all that passes the links which `partition` would cut."""
        self._each(Verb.SLOW, names, checked_delay(delay_ms))

    def heal(self, *names: str) -> None:
        """End the cuts and delays of these hosts, or of all."""
        self._each(Verb.HEAL, names)

    def _each(self, verb: Verb, names: Collection[str], *delay_ms: float) -> None:
        for name in self._hosts.selected(names):
            self._hosts.apply(verb, name, *delay_ms)

    # -- the verdict --------------------------------------------------------------------------------------------------

    def require_evidence(self, earlier_faults: int = 0, gaps: Sequence[str] = ()) -> None:
        """Raise Inconclusive unless each worker has connected, there are no `gaps`, and a new fault has hit."""
        __tracebackhide__ = True
        if not self._hosts.workers:
            raise Inconclusive("No worker was started.")
        for name in self._supervisor.state().unconnected:
            raise Inconclusive(
                f"{name} has never connected.  It must use the test's URLs, and run outside a container."
            )
        if gaps:
            raise Inconclusive("  ".join(gaps))
        if self._hosts.faults == earlier_faults:
            raise Inconclusive("No fault has hit.  Put the load into `with mini_chaos.faults():`, while the hosts run.")

    def report(self) -> str:
        """Return the timeline of the faults, and the last output of each worker."""
        lines = []
        for sentence, events in groupby(self._supervisor.timeline(), key=lambda event: event[1]):
            first, *others = events
            repeats = f"  ({len(others) + 1} times)" if others else ""
            lines.append(f"{first[0]:8.3f} s  {sentence}{repeats}")
        if len(lines) > TIMELINE_LINES_MAX:
            half = TIMELINE_LINES_MAX // 2
            lines[half:-half] = [f"     ...    {len(lines) - 2 * half} more"]
        for name in self._hosts.workers:
            output = self._supervisor.last_lines(name)
            lines.append(f"The last output of {name}:" if output else f"{name} has printed nothing.")
            lines += [f"  {line}" for line in output]
        return "\n".join(lines)


def checked_seconds(argument: str, value: float) -> float:
    if not (isinstance(value, int | float) and 0 < value < math.inf):
        raise ValueError(f"{argument} must be a positive number of seconds, but it is {value!r}")
    return value


def _names(argument: str, names: Collection[str] | None) -> list[str]:
    """Return `names` in a fixed order, so that a set gives the same plan each time.  None stands for no limit."""
    if names is not None and (isinstance(names, str) or not names):
        raise ValueError(f"{argument} must be a list of one or more names, but it is {names!r}")
    return sorted(names or ())
