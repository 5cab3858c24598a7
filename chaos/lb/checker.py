"""The guarantees of the load balancer, checked on what clients and backends have seen.

    intact         A message that looks complete is complete, and reaches the right client or backend.
    at most once   A request that must not be repeated reaches at most one backend.
    retried        A request that may be repeated fails only if a failing backend had begun its response, or if the
                   settings allow no retry that reaches a healthy backend.  A PUT may also time out.
    no failure     Any other request fails only if it was in flight while a backend was failing.
    standby        The standby gets nothing while a primary is healthy.
    shutdown       A graceful shutdown may turn a request away, but it finishes each one that a backend has seen.

scenario.py checks the guarantees about progress, about time and about the balancer's own counts while the faults last.
visitors.py checks that one client harms neither the others nor itself.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from math import inf

from chaos.lb.clients import Call
from chaos.timeline import Moment
from chaos.violations import Severity, with_story
from tooling.plurals import listed

PRIMARIES = ("a", "b", "c")
STANDBY = "d"
LAB_NAMES = {"a": "demo-1", "b": "demo-2", "c": "demo-3", "d": "demo-4"}


@dataclass
class Fault:
    """A fault of the backends `victims`.  It may harm requests until `harmless_at`, and is over at `healed_at`.

    outage   no primary is left, so the standby may get requests
    masked   the settings allow a retry that reaches a healthy backend
    """

    kind: str
    victims: tuple[str, ...]
    began: float
    harmless_at: float = inf
    healed_at: float = inf
    outage: bool = False
    masked: bool = True


def violations(calls: Sequence[Call], reports: Iterable[str], faults: Sequence[Fault]) -> Iterator[str]:
    """Yield a sentence for each broken guarantee.  `reports` are the lines of backend.py; only those about `calls` count."""
    by_number = {call.number: call for call in calls}
    seen_by: dict[int, list[str]] = defaultdict(list)
    for what, number, backend in map(str.split, reports):
        call = by_number.get(int(number))
        if call is None:
            continue
        if what == "seen":
            seen_by[call.number].append(backend)
        if what == "corrupt":
            title = f"{lab_name(backend)} got a request with a corrupt body."
            yield _anomaly(f"backend {backend} got a corrupt body", call, Severity.WRONG, title)
        outages = (fault for fault in faults if fault.outage)
        if backend == STANDBY and not any(
            each.began - 1 <= call.ended and call.began <= each.healed_at for each in outages
        ):
            title = "The standby got a request while a primary was healthy."
            yield _anomaly("the standby got a request while a primary was healthy", call, Severity.WRONG, title)
    for call in calls:
        concurrent_faults = _during(call, faults)
        if len(backends := seen_by[call.number]) > 1 and not _may_be_seen_twice(call, concurrent_faults):
            text = f"a request was sent twice that must not be, to {' and to '.join(backends)}"
            title = f"One {call.method} reached {listed(map(lab_name, backends))}, so it may be executed twice."
            yield _anomaly(text, call, Severity.DUPLICATED, title, backends)
        if call.wrong:
            yield _anomaly(f"a client {call.wrong}", call, Severity.WRONG, f"A client {call.wrong}.")
        elif is_failure_forbidden(call, faults) and (backends or not _turned_away(call, faults)):
            title = "A request failed, although a healthy backend could have answered it."
            yield _anomaly("a request failed that should not have", call, Severity.ERROR, title, backends)


def _anomaly(text: str, call: Call, severity: Severity, title: str, seen_by: Sequence[str] = ()) -> str:
    """Return a violation, with the story of its request.  `seen_by` are the backends that have received the request."""
    request = f"a client sends {call.method} /{call.number}"
    if call.repeatable:
        request += ", which is safe to repeat"
    elif call.method == "POST":
        request += ", which must not be repeated"
    others = [lab_name(backend) for backend in seen_by if backend != call.backend]
    if others:
        request += f"; it reaches {' and '.join(others)}"

    got = f"{call.status} from {lab_name(call.backend) or 'the balancer'}" if call.status else "no response"
    if call.status and not call.whole:
        got += ", which breaks off"
    if others and call.backend:
        got += ", which has received it too"
    sent = Moment(call.began, request)
    return with_story(f"{text}: {call}", severity, title, sent, Moment(call.ended, f"the client gets {got}"))


def lab_name(backend: str) -> str:
    """Return what `mini up` calls such a backend.  A chaos test prints these names."""
    return LAB_NAMES.get(backend, backend)


def _during(call: Call, faults: Sequence[Fault]) -> list[Fault]:
    """Return the faults that may have affected a call."""
    return [fault for fault in faults if fault.began <= call.ended and call.began <= fault.harmless_at]


def is_failure_forbidden(call: Call, faults: Sequence[Fault]) -> bool:
    """Return whether a call has failed, and no fault of a backend allows that."""
    return failed(call) and not _excused(call, _during(call, faults))


def failed(call: Call) -> bool:
    """Return whether a client that waited for its response did not get a whole and good one."""
    still_running = call.behaviour == "keyed" and call.status == 409
    return call.behaviour != "leaves" and not still_running and not (call.whole and call.status == 200)


def _may_be_seen_twice(call: Call, concurrent_faults: Sequence[Fault]) -> bool:
    if call.behaviour == "keyed":  # the scenario's `release` lets a response with 500 free the key
        return any(fault.kind == "errors" for fault in concurrent_faults)
    return call.method != "POST" and not call.behaviour.startswith("tcp")


def _turned_away(call: Call, faults: Sequence[Fault]) -> bool:
    """Return whether a call has met a balancer that was stopping or stopped, and has got no response."""
    restarts = (fault for fault in faults if fault.kind == "restart")
    return not call.status and any(each.began <= call.ended and call.began <= each.healed_at for each in restarts)


def _excused(call: Call, concurrent_faults: Sequence[Fault]) -> bool:
    """Return whether the faults during a call allow it to fail."""
    if not call.repeatable or not all(fault.masked for fault in concurrent_faults):
        return bool(concurrent_faults)
    if call.method == "PUT" and call.status == 504:  # it is not repeated, since its backend may still execute it
        return bool(concurrent_faults)
    if call.behaviour == "http10" and not call.status:  # the reset that breaks its response off may overtake the head
        return bool(concurrent_faults)
    return call.status == 200 and any(call.backend in fault.victims for fault in concurrent_faults)
