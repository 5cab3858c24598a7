"""`mini learn cache`: the hit rate against the size of a cache, and against the lifetime of its pages.

The requests go directly to the balancer's own store and its rules of freshness.  A network would only make this slower.
"""

from collections.abc import Iterator, Sequence
from random import Random

from lb.cache.directives import NO_DIRECTIVES, response_directives_of
from lb.cache.freshness import freshness_of
from lb.cache.store import Content, Entry, Store
from lb.cache.validation import head_with

from ..picture import Bars, Curves, Part

PAGES = 500
PAGE_BYTES = 100_000
RATE = 50
WARM_UP_S = 60
SECONDS = 180
SHARES = (0.0, 0.1, 0.2, 0.3, 0.4, 0.5)  # of all pages, for which the cache has room
LIFETIMES = (1, 2, 5, 10, 30, 60)
LOADS = {"skewed": [1 / rank for rank in range(1, PAGES + 1)], "even": [1.0] * PAGES}
"""For each load, how popular each page is.  The skewed one follows Zipf's law."""

OPENING = f"""\
A site has {PAGES} pages of equal size, and gets {RATE} requests a second for {SECONDS} s.
The hit rate is the share of the requests that the cache answers itself.  The
first {WARM_UP_S} s fill the cache, and are not counted.

Under the even load, all pages are equally popular.  Under the skewed load, the
second page gets half as many requests as the first, the third a third, and so
on.  Real traffic is much like that.  At first, no page goes stale."""
BETWEEN = """\
Under an even load, the hit rate is only the share of the pages that fit.  Under
a skewed load a small cache does much more, because it evicts the least recently
used page, and so keeps the popular ones.

Now the load is skewed, and all pages fit.  But a page goes stale after its
lifetime (max-age), and is then fetched again.  Each row also says how old the
copy was, on average, that a hit has got."""
CLOSING = """\
A lifetime of a few seconds already brings many hits, because a popular page is
asked for many times within it.  Each further second brings less, and the users
get older pages.  So choose the lifetime by how old a page may be."""


def requests(load: str) -> list[bytes]:
    """Return the URLs that are asked for, in their order."""
    return Random(1).choices([b"shop/%03d" % page for page in range(PAGES)], LOADS[load], k=RATE * SECONDS)


def play(urls: Sequence[bytes], size: int, lifetime: int) -> list[float | None]:
    """Ask a cache of `size` bytes for the URLs.  Return for each the age of its hit, or None for a miss."""
    store: Store[object] = Store(size, max_object=PAGE_BYTES)
    body = bytes(PAGE_BYTES)
    head = head_with(200, b"OK", ((b"Cache-Control", b"max-age=%d" % lifetime),), PAGE_BYTES)
    freshness = freshness_of(head, response_directives_of(head.values, is_cdn=False), date=0)
    ages: list[float | None] = []
    for number, url in enumerate(urls):
        now = number / RATE
        entry = store.find(url, scope=None, lines=b"")
        if entry is not None and entry.freshness.satisfies(age := entry.age(now, now), NO_DIRECTIVES):
            ages.append(age)
            continue

        # A miss: the backend answers at once, and its response is stored as a Fetch would store it.
        ages.append(None)
        content = Content(body, PAGE_BYTES, is_whole=True)
        if store.grow(content, PAGE_BYTES):
            store.add(
                Entry(url, None, (), {}, head, content, freshness, requested_at=now, born_at=now, born_at_wall=now)
            )
        store.release(content)
    return ages


def measure(urls: Sequence[bytes], share: float, lifetime: int) -> tuple[float, float]:
    """Return the hit rate and the mean age of a hit, in a cache that has room for a `share` of the pages."""
    counted = play(urls, round(share * PAGES * PAGE_BYTES), lifetime)[RATE * WARM_UP_S :]
    hits = [age for age in counted if age is not None]
    return len(hits) / len(counted), sum(hits) / max(1, len(hits))


def lesson() -> Iterator[Part]:
    """Vary the size under both loads, and then the lifetime."""
    yield OPENING
    urls = {load: requests(load) for load in LOADS}
    rates = {load: [measure(urls[load], share, SECONDS)[0] for share in SHARES] for load in LOADS}
    axis = [f"{share:.0%}" for share in SHARES]
    yield Curves("The hit rate against the size of the cache", rates, "share of the pages that fit", axis, "{:.0%}")
    yield BETWEEN
    measured = {lifetime: measure(urls["skewed"], 2, lifetime) for lifetime in LIFETIMES}
    bars = {f"max-age={lifetime}, copy {age:.1f} s old": rate for lifetime, (rate, age) in measured.items()}
    yield Bars("The hit rate against the lifetime", bars, "{:.0%}", full=1)
    yield CLOSING
