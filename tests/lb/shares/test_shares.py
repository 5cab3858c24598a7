"""Each algorithm gives the shares that its purpose demands.  A usual run plays a sample of the table, a thorough one all."""

import re

import pytest

from chaos.planted import Change
from lb.balancing import ALGORITHMS, least_response_time
from lb.balancing.algorithm import Algorithm
from lb.balancing.peak_ewma import PeakEwma
from lb.config.members import members_of
from lb.dispatch import Dispatch
from lb.http2.backend_stream import BackendStream
from lb.l7.backend_connection import BackendConnection
from lb.pool import Pool
from tests.effort import THOROUGH
from tests.lb.shares.conditions import CONDITIONS
from tests.lb.shares.table import CHAPTER, CHAPTER_TABLE, IN_CHAPTER, play, played

pytestmark = pytest.mark.heavy

BUGS = {
    # a cell, and a bug that it catches
    "quiet_streams http round_robin": Change(BackendConnection.timed_out, "Fault.UNKNOWN", "Fault.BACKEND"),
    "quiet_streams grpc round_robin": Change(BackendStream.timed_out, "Fault.UNKNOWN", "Fault.BACKEND"),
    "one_retried http_serial round_robin": Change(Pool.choose, "if request.tried:", "if False:"),
    "two_retried http round_robin": Change(Algorithm.choose_for_retry, "self.random.randrange(len(candidates))", "1"),
    "one_error_beside_streams http least_response_time": Change(
        least_response_time._correct, "* best_mean", "* backend.times.mean"
    ),
    "failing http least_response_time": Change(least_response_time._correct, "(backend.active + 1)", "backend.active"),
    "slow_in_bursts http least_response_time": Change(
        least_response_time._correct, "not backend.times.was_used_lately(now)", "True"
    ),
    "slow_in_rare_bursts http peak_ewma": Change(PeakEwma.choose, "not is_burst", "True"),
    "frozen http_serial peak_ewma": Change(Dispatch._abandon, "self.is_response_due()", "False"),
    "frozen_without_timeouts http peak_ewma": Change(PeakEwma.choose, "backend.unanswered > 0", "False"),
    "weights http two_choices": Change(Algorithm.draw_two, "not self._weights_differ", "True"),
    "slow_start http least_connections": Change(Pool._apply_slow_start, "(key or has_room)", "True"),
    "discovered_without_its_weight http weighted_round_robin": Change(members_of, "found.inherits_weight", "False"),
}
ALL_CELLS = [
    f"{condition} {clients} {algorithm}"
    for condition, (_, kinds) in CONDITIONS.items()
    for clients in kinds
    for algorithm in ALGORITHMS
]
SAMPLE = [
    *BUGS,
    "quiet_streams tcp round_robin",
    "slow_among_slow_ones http least_response_time",
    "quiet_websockets http round_robin",
    "sends_no_head http round_robin",
    "sends_no_head grpc round_robin",
]


@pytest.mark.parametrize("cell", ALL_CELLS if THOROUGH else SAMPLE)
def test_the_backends_get_the_expected_shares(cell):
    result = played(*cell.split())
    assert result.is_right, result


@pytest.mark.parametrize("cell", BUGS)
def test_a_cell_catches_its_bug(cell):
    with BUGS[cell].applied():
        result = play(*cell.split())
    assert not result.is_right, result


@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_a_backend_in_trouble_gets_the_expected_share_which_chapter_3_shows(algorithm):
    results = [played(condition, "http", algorithm) for condition in IN_CHAPTER]
    assert all(result.is_right for result in results), results

    table = CHAPTER_TABLE.search(CHAPTER.read_text())[0]
    row = "".join(re.findall(f"`{algorithm}`(.*)", table))
    shown = [int(percent) for percent in re.findall(r"\d+", row)]
    assert shown == pytest.approx([each.percent for each in results], abs=5), "run `python -m tests.lb.shares.table`"
