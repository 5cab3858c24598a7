"""The edges of the rules behind the shares: abandoned attempts, retries of a hash, and discovered weights."""

import asyncio
from random import Random

import pytest

from lb.balancing.least_response_time import LeastResponseTime
from lb.balancing.peak_ewma import PeakEwma
from lb.config.explaining import explain
from lb.config.reading import read_configuration
from lb.discovery.entries import read_entry
from lb.machine import files_in
from tests.lb.rig import HOST, backends, now, ok, request, simulated

POST = request("POST", body=b"whole")


@pytest.mark.parametrize(("sent", "counts"), [(POST, True), (POST[:-1], False)], ids=["whole", "unfinished"])
@simulated
async def test_an_abandoned_request_raises_only_the_peak_and_only_if_it_was_whole(rig, sent, counts):
    origin = await rig.origin()
    await rig.start()
    await rig.ask()
    origin.gate.clear()
    client = await rig.connect()
    client.write(sent)
    await asyncio.sleep(5)
    client.writer.transport.abort()
    await asyncio.sleep(3)
    backend = rig.backend(origin)
    assert (backend.times.peak(now()) > 1) == counts
    assert (backend.active, backend.failures, sum(backend.times.counts)) == (0, 0, 1)


@pytest.mark.parametrize(("unanswered", "is_chosen"), [(0, True), (1, False)])
def test_a_peak_fades_beside_an_open_stream_but_not_beside_an_unanswered_request(unanswered, is_chosen):
    silent, other = members = backends(1, 1)
    silent.times.add(0.05, now=0)
    other.times.add(0.05, now=60)
    silent.active = 1
    silent.unanswered = unanswered
    assert (PeakEwma(members, Random(1)).choose(members, b"", now=60) is silent) == is_chosen


@pytest.mark.parametrize("algorithm", [LeastResponseTime, PeakEwma])
def test_a_backend_with_a_long_poll_is_measured_again_after_one_slow_response(algorithm):
    once_slow, other = members = backends(1, 1)
    once_slow.times.add(0.6, now=0)
    other.times.add(0.01, now=58)
    other.times.requested_at = 58
    once_slow.active = once_slow.unanswered = 1
    other.active = other.unanswered = 2
    assert algorithm(members, Random(1)).choose(members, b"", now=60) is once_slow


@pytest.mark.parametrize("algorithm", ["ip_hash", "ring_hash", pytest.param("maglev", marks=pytest.mark.heavy)])
@simulated
async def test_a_hash_sends_each_retry_of_a_key_to_the_same_backend(rig, algorithm):
    origins = await rig.several("0123")
    await rig.start(pool=f'algorithm = "{algorithm}"\nretry.status = 503')
    origins[int(await rig.who())].answer = ok(status=503)
    assert (len(set(await rig.who(10))), rig.pool.retries) == (1, 10)


@pytest.mark.parametrize(
    ("configured", "listed", "shown", "warnings"),
    [
        ("weight = 3", "", " (weight 3)", 0),
        ("weight = 3", "weight=1", "", 0),
        ("weight = 0", "", "", 1),
        ("standby = true", "", "", 1),
        ("standby = true", "standby", " (standby)", 0),
    ],
)
@simulated
async def test_check_shows_the_merge_and_warns_as_the_log_does(rig, caplog, configured, listed, shown, warnings):
    (rig.folder / "listed").write_text(f"8001 {listed}")
    await rig.start(pool='backends_file = "listed"', backends=f"[{{ address = 8001, {configured} }}]")
    await asyncio.sleep(2)
    configuration = read_configuration(rig.content, files_in(rig.folder))
    assert f"The pool web has {HOST}:8001{shown}." in explain(configuration)
    assert len(configuration.warnings) == caplog.text.count("lists it without") == warnings


@simulated
async def test_a_standby_that_is_discovered_later_as_a_primary_is_logged(rig, caplog):
    (rig.folder / "listed").write_text("8002")
    await rig.start(pool='backends_file = "listed"', backends="[{ address = 8001, standby = true }]")
    (rig.folder / "listed").write_text("8001\n8002")
    await asyncio.sleep(2)
    assert f"web/{HOST}:8001 is a primary, since listed lists it without standby" in caplog.messages


IGNORED_WEIGHTS = "the weights in web have no effect with round_robin; weighted_round_robin uses them"


@pytest.mark.parametrize(
    ("algorithm", "weight", "warnings"),
    [
        ('algorithm = "round_robin"', 3, (f"lb.toml, line 7: pools.web.algorithm: {IGNORED_WEIGHTS}",)),
        ('algorithm = "round_robin"', 0, ()),
        ('algorithm = "maglev"', 3, ()),
        ("", 3, ()),
    ],
)
@simulated
async def test_a_reload_warns_of_weights_that_the_algorithm_ignores(rig, algorithm, weight, warnings):
    await rig.start(backends="[8001]")
    await rig.reload(pool=algorithm, backends=f"[8001, {{ address = 8002, weight = {weight} }}]")
    assert (len(rig.pool.backends), rig.server.warnings) == (2, warnings)


@pytest.mark.parametrize("at_first", ["8002", "8002 weight=2"])
@simulated
async def test_a_discovered_weight_that_the_algorithm_ignores_is_logged_once(rig, caplog, at_first):
    (rig.folder / "listed").write_text(at_first)
    await rig.start(pool='backends_file = "listed"\nalgorithm = "round_robin"', backends="[8001]")
    (rig.folder / "listed").write_text("8002 weight=3\n8003")
    await asyncio.sleep(2)
    assert (len(rig.pool.backends), caplog.text.count(IGNORED_WEIGHTS)) == (3, 1)


@pytest.mark.parametrize("text", ["counter=1 lease=5", "counter=1 lease=5 weight=1"])
def test_an_entry_of_a_registry_states_a_weight_only_if_it_was_given_one(text):
    assert str(read_entry("a:1", text)) == text
