"""A fast path for a cache's hits.  A reader may skip this file, since cache/step.py gives the same responses.

A popular response is asked for many times a second, and its head changes only once a second, with its Age.  So the cache
notes a plain hit in the entry.  Until the age changes, a request that agrees with that one in all fields that the cache reads
gets the same head.  One regular expression finds those fields.
"""

from typing import TYPE_CHECKING

from serving.clock import uptime_s

from ..cache.caches import Cache, key_of
from ..cache.store import Entry, Hit
from ..cache.variants import CONTROL_FIELDS, named

if TYPE_CHECKING:
    from ..l7.exchange import Exchange
    from ..wire.heads import ResponseHead

SAMPLE_BYTES_MAX = 200


def note_hit(entry: Entry, age: float, lines: bytes, head: ResponseHead) -> None:
    """Note that a GET with these `lines`, and without conditions or directives, has got `head` and a small body."""
    names = named(*CONTROL_FIELDS, *entry.varies_by)
    sample = names.findall(lines)
    sample_bytes = sum(len(name) + len(value) for name, value in sample)
    stays_fresh = int(age) + 1 <= entry.freshness.lifetime  # to the end of this second of its age
    if sample_bytes <= SAMPLE_BYTES_MAX and stays_fresh and entry.freshness.has_explicit_lifetime:
        entry.hit = Hit(int(age), names, sample, head)


def repeat_hit(exchange: Exchange, cache: Cache) -> bool:
    """Answer a request if it is like one that was noted in this second, and return whether it was answered."""
    request = exchange.request
    request_head = request.original_head
    shared = request.frontend.shared
    if request_head.method != b"GET" or request_head.length != 0 or request_head.upgrade:
        return False

    url, scope, lines = key_of(request, cache)
    for entry in cache.store.entries.get(url, ()):
        hit = entry.hit
        if hit is None or entry.scope != scope:
            continue
        noted_age, names, sample, head = hit
        age = entry.age(uptime_s(), shared.wall_ms() / 1000)
        is_same_second = noted_age <= age < noted_age + 1
        if is_same_second and names.findall(lines) == sample:
            cache.counts["hits"] += 1
            exchange.response_head(head, bytes(entry.content.data))
            return True
    return False
