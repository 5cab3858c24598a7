"""Visitors read and write pages through one or more caches in a row, while the site and the caches fail.

    visitors ──▶ cache1 ──▶ cache2 ──▶ ... ──▶ site

site.py has the kinds of pages, clients.py the behaviours of the visitors, and checker.py the guarantees.
"""

import asyncio
from collections.abc import Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from random import Random
from typing import Protocol

from chaos.cache import checker, clients
from chaos.cache.site import KINDS, POLL, POLL_S, Kind, Page, Site
from chaos.clocks import DRIFT_MAX
from chaos.frame import LOST, Note, Streams, Violated, cancel, fork
from chaos.violations import join_violations

SITE = "site"
FAULTS = ("kill site", "kill cache", "slow", "errors", "break_off", "clock back", "clock ahead")
OPERATIONS = ("purge", "reload", "change route")
STOPS = ("none", "one", "each", "all")
SIZES = (30, 30, 3000, 3000, 70_000, 150_000)
CROWD = 8


@dataclass(frozen=True)
class Plan:
    """The shape of one run.  `size` is that of each cache, or None for the default, in which all pages have room."""

    tiers: int
    size: int | None
    kinds: tuple[str, ...]
    behaviours: tuple[str, ...]
    events: tuple[str, ...]  # faults and operations, in their order
    framings: tuple[str, ...] = ("length", "chunks")
    rate: float = 8
    guesses: bool = False  # the caches have guess_lifetimes
    clocks: str = "right"  # how they go wrong during the events: chaos/clocks.py
    stops: str = "none"  # which caches are shut down gracefully after the events

    @property
    def caches(self) -> list[str]:
        """The names of the caches, from the visitors to the site."""
        return [f"cache{number}" for number in range(1, self.tiers + 1)]


class Harness(Protocol):
    """What the scenario does to the caches and the site."""

    async def connect(self) -> Streams: ...
    def apply(self, action: str, server: str) -> None: ...
    def step_clock(self, cache: str, seconds: int) -> None: ...
    def purge(self, cache: str, path: str) -> None: ...
    async def reload(self, host: str) -> None: ...
    async def stop(self, cache: str) -> None: ...
    def wrong_clocks(self) -> AbstractContextManager[None]: ...


def pages_of(plan: Plan, random: Random) -> dict[str, Page]:
    """Return two pages of each kind, by their paths."""
    paths = {f"/{kind}/{number}": KINDS[kind] for kind in plan.kinds for number in (1, 2)}
    return {path: Page(path, kind, random.choice(SIZES), random.choice(plan.framings)) for path, kind in paths.items()}


class Run:
    """One run of the scenario.  During the run, the harness adds each sleep of a machine to `sleeps`."""

    def __init__(
        self,
        harness: Harness,
        plan: Plan,
        site: Site,
        random: Random,
        note: Note,
        sleeps: Sequence[tuple[float, float]] = (),
    ) -> None:
        self._harness = harness
        self._plan = plan
        self._site = site
        self._random = random
        self._note = note
        self._now = site.now
        self._pages = list(site.pages.values())
        self._history = checker.History(moves=[(0, "shop1")], sleeps=sleeps)
        self._host = "shop1"
        self._history.drift = DRIFT_MAX if plan.clocks == "drift" else 0.0
        self._tags: dict[str, str] = {}
        self._visiting: list[asyncio.Task[clients.Visit]] = []

    async def run(self) -> None:
        """Play all events under load.  Raises Violated if a guarantee was broken."""
        load = asyncio.create_task(self._load(fork(self._random)))
        with self._harness.wrong_clocks():
            for event in self._plan.events:
                await asyncio.sleep(self._random.uniform(1, 3))
                self._note(f"{'fault' if event in FAULTS else 'operator'}: {event}")
                await (self._fault(event) if event in FAULTS else self._operate(event))
        if self._plan.stops != "none":
            await self._shut_down_gracefully()
        await asyncio.sleep(4)
        await cancel([load])
        await asyncio.gather(*self._visiting)
        if found := list(checker.violations(self._history, self._site, self._plan.tiers)):
            raise Violated(join_violations(found[:10]))
        if self._plan.size is None:
            await self._share_one_fetch()
        await asyncio.gather(self._poll({}), self._poll({"cookie": "user=ann"}))

    # The visitors

    async def _load(self, random: Random) -> None:
        """Send visitors, often several at once to one page."""
        while True:
            page = random.choice(self._pages)
            count = random.choice((1, 1, 2, 5))
            for _ in range(count):
                await asyncio.sleep(random.choice((0, 0.01, 0.1)))
                self._visiting.append(asyncio.create_task(self._visit(page, random.choice(self._plan.behaviours))))
            await asyncio.sleep(random.expovariate(self._plan.rate / count))

    async def _visit(self, page: Page, behaviour: str = "plain", login: dict[str, str] | None = None) -> clients.Visit:
        """Play one visit, and return it.  The fields of `login` replace the credentials that are drawn."""
        history = self._history
        random = fork(self._random)
        sent = clients.fields_of(random, len(history.visits), behaviour)
        if behaviour == "validates" and page.path in self._tags:
            sent["if-none-match"] = self._tags[page.path]
        if login is not None:
            sent = {name: value for name, value in sent.items() if name not in ("cookie", "authorization")} | login
        history.visits.append(
            visit := clients.Visit(len(history.visits), page, behaviour, sent, self._now(), self._now())
        )
        with suppress(*LOST):
            await clients.play(visit, await self._harness.connect(), random)
        visit.ended = self._now()
        if "etag" in visit.fields:
            self._tags[page.path] = visit.fields["etag"]
        if behaviour == "writes" and visit.status == 204:
            written = self._site.notes[int(visit.fields["x-note"])]
            history.confirmed.append((visit.ended, written.host, page.path, written.version))
        return visit

    def _new_page(self, kind: Kind, size: int) -> Page:
        path = f"/new/{len(self._site.pages)}"
        self._site.pages[path] = Page(path, kind, size, self._random.choice(("length", "chunks")))
        return self._site.pages[path]

    async def _share_one_fetch(self) -> None:
        """Send crowds to new pages and to a stale one.  The site must be asked once for each crowd.

        A new page may be a long poll.  So if its first visitor leaves, that visitor's fetch may be given up.
        """
        page, other = (self._new_page(KINDS[kind], self._random.choice(SIZES)) for kind in ("short", "long"))
        await self._crowd(page, "plain", fetches_max=1)
        await asyncio.sleep(page.kind.lifetime + self._plan.tiers)
        await self._crowd(page, "leaves", fetches_max=1)
        await self._crowd(other, "leaves", fetches_max=2)

    async def _crowd(self, page: Page, first_behaviour: str, fetches_max: int) -> None:
        notes = len(self._site.notes)
        self._note(
            f"{CROWD + 1} visitors ask for {page.path} at once, and the behaviour of the first is {first_behaviour!r}"
        )
        first = asyncio.create_task(self._visit(page, first_behaviour, login={}))
        await asyncio.sleep(0.005)
        crowd = await asyncio.gather(*(self._visit(page, login={}) for _ in range(CROWD)))
        await first
        fetches = sum(note.page is page for note in self._site.notes[notes:])
        if not 1 <= fetches <= fetches_max or any(visit.body is None for visit in crowd):
            raise Violated(
                f"a crowd has caused {fetches} fetches where {fetches_max} will do, and got {_statuses(crowd)}"
            )

    async def _poll(self, login: dict[str, str]) -> None:
        """Send three long polls to a new page.  The first visitor leaves, so it must take no message."""
        page = self._new_page(POLL, 30)
        polls = []
        self._note(
            f"three visitors {'with' if login else 'without'} a cookie begin a long poll, and the first one leaves"
        )
        for behaviour in "leaves", "plain", "plain":
            polls.append(asyncio.create_task(self._visit(page, behaviour, login)))
            await asyncio.sleep(0.02)
        for visit in await asyncio.gather(*polls):
            if visit.number in self._site.messages_to and visit.body is None:
                raise Violated(f"a message was lost: the long poll of visit {visit.number} has outlived its visitor")
            if login and visit.ended - visit.began > POLL_S + 1:
                raise Violated(f"the long poll of visit {visit.number} has waited for that of another visitor")
            if visit.behaviour == "plain" and (visit.body is None or visit.ended - visit.began > 2 * POLL_S + 1):
                raise Violated(f"no progress during a quiet time: the long poll of visit {visit.number} was held up")

    # Faults and operations

    async def _fault(self, fault: str) -> None:
        harness = self._harness
        cache = self._random.choice(self._plan.caches)
        seconds = self._random.uniform(2, 5)
        if fault.startswith("kill"):
            victim = SITE if fault == "kill site" else cache
            pages_last = self._plan.size is None and self._plan.clocks not in ("offset", "night")
            stored = await self._store_two_pages() if victim == SITE and pages_last else []
            began = self._now()
            harness.apply("kill", victim)
            await asyncio.sleep(seconds)
            visits = [await self._visit(page, login={}) for page in stored]
            if any(visit.status != 200 for visit in visits):
                raise Violated(f"no progress during an outage of the site: stored pages got {_statuses(visits)}")
            harness.apply("start", victim)
            self._history.outages.append((began, self._now()))
        elif fault.startswith("clock"):
            step = self._random.choice((2, 60, 4000)) * (1 if fault == "clock ahead" else -1)
            harness.step_clock(cache, step)
            await asyncio.sleep(seconds)
            harness.step_clock(cache, -step)
        else:
            self._site.fault = fault
            await asyncio.sleep(seconds)
            self._site.fault = ""

    async def _shut_down_gracefully(self) -> None:
        """Stop and start one cache, each in turn, or all at once."""
        caches = self._plan.caches
        groups = {"one": [[self._random.choice(caches)]], "each": [[each] for each in caches], "all": [caches]}
        for group in groups[self._plan.stops]:
            await asyncio.sleep(2)
            began = self._now()
            self._note(f"operator: stop {' and '.join(group)}")
            await asyncio.gather(*map(self._harness.stop, group))
            for cache in group:
                self._harness.apply("start", cache)
            self._history.stops.append((began, self._now()))

    async def _store_two_pages(self) -> list[Page]:
        """Fetch a page that stays fresh, and one that may be served stale after an error."""
        pages = [self._new_page(KINDS[kind], 30) for kind in ("long", "robust")]
        return [page for page in pages if (await self._visit(page, login={})).body is not None]

    async def _operate(self, operation: str) -> None:
        if operation == "purge":
            for page in self._pages:
                self._site.versions[self._host, page.path] += 1
                version = self._site.versions[self._host, page.path]
                for cache in reversed(self._plan.caches):  # otherwise an outer cache could fetch the old version again
                    self._harness.purge(cache, page.path)
                self._history.confirmed.append((self._now(), self._host, page.path, version))
        elif operation == "reload":
            await self._harness.reload(self._host)
        else:
            self._host = f"shop{len(self._history.moves) + 1}"
            await self._harness.reload(self._host)
            self._history.moves.append((self._now(), self._host))


def _statuses(visits: Sequence[clients.Visit]) -> list[int]:
    return [visit.status for visit in visits]
