"""The guarantees of a cache.  Each visit is compared with the site's note of the response that it has got.

    whole      a response that looks complete has the right bytes
    right      it is for this page and this language
    private    it is nobody's own, or this user's
    fresh      it is no older than the site and the visitor allow, and its Age does not make it younger
    current    it is not older than a write or a purge that had been confirmed before the visit began
    progress   a visit fails only while something is broken; a graceful shutdown fails none that had reached the site

Age counts whole seconds, so each cache in a row may take a response for up to one second younger than it is.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from math import inf

from chaos.cache.clients import Visit
from chaos.cache.site import Note, Site

MARGIN_S = 1.0
"""For how long a failure may still be on its way to a visitor, if no machine sleeps."""


@dataclass
class History:
    """What has happened in a run, besides what the site has noted."""

    visits: list[Visit] = field(default_factory=list)
    outages: list[tuple[float, float]] = field(default_factory=list)
    confirmed: list[tuple[float, str, str, int]] = field(default_factory=list)  # a time, a host, a path and its version
    moves: list[tuple[float, str]] = field(default_factory=list)  # from this time on, the route leads to this host
    stops: list[tuple[float, float]] = field(default_factory=list)  # from a graceful shutdown to the next start
    drift: float = 0  # the share by which a cache's clocks may run slow
    sleeps: Sequence[tuple[float, float]] = field(default=(), kw_only=True)  # when a machine slept, in order


def violations(history: History, site: Site, tiers: int) -> Iterator[str]:
    """Yield a sentence for each broken guarantee."""
    disruptions = [*history.outages, *((moment, moment) for moment in site.failed_at)]
    disruptions = [(start, _noticed_by(end, history)) for start, end in disruptions]
    all_stops = [(start, _noticed_by(end, history)) for start, end in history.stops]
    reached_at = {note.visit: note.made_at for note in site.notes}
    for visit in history.visits:
        stops = [(start, end) for start, end in all_stops if start <= reached_at.get(visit.number, inf)]
        is_disrupted = any(start <= visit.ended and visit.began <= end for start, end in disruptions + stops)
        found = []
        if "x-note" in visit.fields:
            note = site.notes[int(visit.fields["x-note"])]
            found += [
                *_of_content(visit, note),
                *_of_age(visit, note, tiers, is_disrupted, history.drift),
                *_of_order(visit, note, history),
            ]
        has_failed = visit.body is None or visit.status >= 400
        if has_failed and not is_disrupted and visit.behaviour not in ("leaves", "writes"):
            found.append(f"no progress during a quiet time, but the status {visit.status}")
        for text in found:
            yield f"visit {visit.number} ({visit.behaviour}, {visit.page.path}) at {visit.began:.3f} s: {text}"


def _noticed_by(failed_at: float, history: History) -> float:
    """Return the time by which a failure has reached the visitors.  A sleeping machine passes it on when it wakes."""
    deadline = failed_at + MARGIN_S
    for asleep_at, awake_at in history.sleeps:
        if asleep_at <= deadline and failed_at < awake_at:
            deadline = awake_at + MARGIN_S
    return deadline


def _of_content(visit: Visit, note: Note) -> Iterator[str]:
    if note.page is not visit.page or note.language not in ("", visit.sent["accept-language"]):
        yield f"the response to another request, for {note.page.path} in the language {note.language!r}"
    if note.owner not in ("", visit.sent["x-name"]):
        yield f"{visit.sent['x-name']} got the private page of {note.owner}"
    if visit.status == 304 and visit.sent.get("if-none-match") != f'"{note.tag}"':
        yield "a 304 for a body that the visitor does not have"
    if visit.body is not None and visit.status in (200, 206) and visit.behaviour != "peeks":
        # If the site ends a body by closing, nobody can tell its first recipient that it has broken off.
        may_be_cut = note.page.framing == "close" and note.visit == visit.number
        if visit.body != note.body[7 if visit.status == 206 else 0 :] and not may_be_cut:
            yield f"a corrupt body of {len(visit.body)} bytes, as if it were whole"


def _of_age(visit: Visit, note: Note, tiers: int, is_disrupted: bool, drift: float) -> Iterator[str]:
    kind = note.page.kind
    age = (visit.began - note.made_at) * (1 - drift)
    if age <= 0:
        return
    staleness = kind.while_revalidating
    if is_disrupted:
        staleness = max(staleness, kind.if_error)
    if visit.behaviour == "frugal":
        staleness = max(staleness, 4)
    allowed = kind.lifetime + (0 if kind.must_revalidate else staleness)
    allowed = min(allowed, {"reloads": 0, "picky": 2}.get(visit.behaviour, allowed))
    if age >= allowed + (tiers - 1 if allowed else 0):
        yield f"a stale response, {age:.3f} s old where {allowed} s are allowed"
    elif int(visit.fields.get("age", 0)) <= age - tiers:
        yield f"a response of {age:.3f} s claims the Age {visit.fields.get('age', 0)}"


def _of_order(visit: Visit, note: Note, history: History) -> Iterator[str]:
    for moment, host, path, version in history.confirmed:
        if moment < visit.began and (host, path) == (note.host, note.page.path) and note.version < version:
            yield f"the outdated version {note.version}, although {version} was confirmed at {moment:.3f} s"
    earlier_hosts = [host for moment, host in history.moves if moment < visit.began][:-1]
    if note.host in earlier_hosts:
        yield f"a response of the old route to {note.host}"
