"""The stories of the checker of Redis with sentinels, on a made-up outage."""

from chaos.redis_ha.checker import Outcome, check_outage
from chaos.redis_ha.clients import Write
from chaos.timeline import Moment
from chaos.violations import story_of


def test_a_lost_write_is_told_with_the_new_master():
    write = Write(1, 7, "ha-1", acknowledged_s=2.0, copies=1)
    outcome = Outcome("kill", 0, "ha-1", 3.0, lost=[write], read_s=6.0, promotion=Moment(5.0, "ha-2 is promoted"))
    violations = list(check_outage(outcome, max_lag_s=2))
    assert story_of(violations, [[Moment(3.0, "kill -9 ha-1")]])[1:] == [
        "  2.0 s  ha-1 acknowledges RPUSH numbers:1 7, and WAIT confirms that a replica has it",
        "  3.0 s  kill -9 ha-1",
        "  5.0 s  ha-2 is promoted",
        "  6.0 s  the new master's list lacks 7",
    ]
