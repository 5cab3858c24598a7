"""The checker of the cache's simulation: which failed visits a fault of the site explains."""

from random import Random

import pytest

from lab.faults.cache.checker import History, violations
from lab.faults.cache.clients import Visit
from lab.faults.cache.site import KINDS, Page, Site


@pytest.mark.parametrize(
    ("sleeps", "visited_at", "is_explained"),
    [
        ([], 10.5, True),
        ([], 12, False),
        ([(9, 13)], 12, True),
        ([(10.5, 13)], 13.5, True),
        ([(9, 13)], 14.5, False),
        ([(7, 9.9)], 12, False),
        ([(11.5, 14)], 12, False),
    ],
)
def test_a_failure_may_reach_a_visitor_late_only_if_a_sleep_has_held_it_up(sleeps, visited_at, is_explained):
    page = Page("/long/1", KINDS["long"], 30, "length")
    site = Site({page.path: page}, Random(1))
    site.failed_at.append(10)
    broken_off = Visit(0, page, "plain", {}, began=visited_at, ended=visited_at + 0.1, status=200)

    found = list(violations(History([broken_off], sleeps=sleeps), site, tiers=3))
    assert len(found) == (0 if is_explained else 1)
