"""Which writes a crash may lose under each setting."""

import pytest

from chaos.redis.checker import History
from chaos.redis.guarantee import WINDOW_S, Guarantee


def standing(appendfsync, appendonly, power_failed, at_five=lambda guarantee: None):
    """Crash at second 10, and return those of the writes of the seconds 1, 4, 6 and 9 that must have survived."""
    history = History(WINDOW_S["everysec"], pin=False, now=lambda: 5.0)
    guarantee = Guarantee(history, appendfsync, appendonly)
    at_five(guarantee)
    history.now = lambda: 10.1
    guarantee.crashed(10.0, power_failed)
    return [second for second in (1, 4, 6, 9) if history.must_stand(second)]


@pytest.mark.parametrize(
    ("appendfsync", "after_a_power_failure"), [("always", [1, 4, 6, 9]), ("everysec", [1, 4, 6]), ("no", [])]
)
def test_a_log_survives_a_kill_and_appendfsync_decides_about_a_power_failure(appendfsync, after_a_power_failure):
    assert standing(appendfsync, True, power_failed=False) == [1, 4, 6, 9]
    assert standing(appendfsync, True, power_failed=True) == after_a_power_failure


def test_what_a_snapshot_has_survives_with_a_log_and_without():
    assert standing("no", False, False, lambda guarantee: guarantee.saved(5.0)) == [1, 4]
    assert standing("no", True, True, lambda guarantee: guarantee.saved(5.0)) == [1, 4]


@pytest.mark.parametrize(("before", "kept"), [("always", [1, 4]), ("everysec", [1])])
def test_a_weaker_policy_does_not_take_back_what_was_durable(before, kept):
    def weaken(guarantee):
        guarantee.settings_will_change()
        guarantee.appendfsync = "no"

    assert standing(before, True, True, weaken) == kept
