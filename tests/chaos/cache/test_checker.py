"""The checker of the cache's simulation accepts a failed visit only if a fault explains it."""

from random import Random

import pytest

from chaos.cache.checker import History, violations
from chaos.cache.clients import Visit
from chaos.cache.site import KINDS, Page, Site


@pytest.mark.parametrize(
    ("sleeps", "visited_at", "is_explained"),
    [
        pytest.param([], 10.5, True, id="within the margin"),
        pytest.param([], 12, False, id="after the margin"),
        pytest.param([(9, 13)], 12, True, id="the site fails during a sleep"),
        pytest.param([(10.5, 13)], 13.5, True, id="a sleep begins within the margin"),
        pytest.param([(9, 13)], 14.5, False, id="long after the machine has woken"),
        pytest.param([(7, 9.9)], 12, False, id="a sleep ends before the failure"),
        pytest.param([(11.5, 14)], 12, False, id="a sleep begins after the margin"),
    ],
)
def test_a_failure_may_reach_a_visitor_late_only_if_a_sleep_has_held_it_up(sleeps, visited_at, is_explained):
    """The site fails at 10 s, and the margin is 1 s."""
    page = Page("/long/1", KINDS["long"], 30, "length")
    site = Site({page.path: page}, Random(1))
    site.failed_at.append(10)
    broken_off = Visit(0, page, "plain", {}, began=visited_at, ended=visited_at + 0.1, status=200)

    found = list(violations(History([broken_off], sleeps=sleeps), site, tiers=3))
    assert len(found) == (0 if is_explained else 1)
