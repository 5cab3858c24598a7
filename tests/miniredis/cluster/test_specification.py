"""Failure detection and election, rule by rule, after the "Redis cluster specification".  bench.py names the nodes."""

import pytest

from miniredis.cluster import messages
from miniredis.cluster.cluster import TICK_MS
from miniredis.cluster.messages import Type
from miniredis.keyspace.slots import slot_range
from miniredis.replication.replica import CONNECTED, Gap
from tests.miniredis.cluster.bench import EPOCH, TIMEOUT_MS, Bench

# -- PFAIL --------------------------------------------------------------------------------------------------------------


def suspecting(suspects, name="c"):
    bench = Bench(name)
    bench.silent.update(suspects)
    bench.wait(TIMEOUT_MS + TICK_MS)
    return bench


def test_a_node_is_suspected_when_a_ping_is_older_than_the_node_timeout():
    bench = Bench("c")
    bench.silent.add("a")
    bench.wait(TIMEOUT_MS)
    assert bench.health("a") == "ok"
    bench.wait(TICK_MS)
    assert (bench.health("a"), bench.health("b")) == ("PFAIL", "ok")


def test_each_node_is_pinged_again_after_half_the_node_timeout():
    bench = Bench("c")
    bench.outbox.clear()
    bench.wait(TIMEOUT_MS // 2 + TICK_MS)
    assert set(bench.receivers(Type.PING)) == set("abdezrst")


def test_a_silent_node_is_dialled_again():
    bench = suspecting("a")
    bench.wait(TICK_MS)
    assert bench.receivers(Type.PING).count("a") == 2


def test_any_message_is_a_sign_of_life():
    bench = Bench("c")
    bench.silent.add("a")
    bench.wait(TIMEOUT_MS)
    bench.hear("a", Type.PUBLISH)
    bench.wait(TIMEOUT_MS)
    assert bench.health("a") == "ok"


def test_a_pause_of_this_node_is_not_the_silence_of_another():
    bench = Bench("c")
    bench.redis.clock.us += 60_000_000
    bench.cluster.tick()
    assert bench.health("a") == "ok"


def test_a_node_without_an_address_is_suspected_in_the_end():
    bench = Bench("c")
    bench.wait(TICK_MS)
    bench.node("a").has_no_address = True
    bench.node("a").link.close()
    bench.silent.add("a")
    bench.wait(TIMEOUT_MS + 2 * TICK_MS)
    assert bench.health("a") == "PFAIL"


def test_a_suspicion_is_gossiped():
    pong, _ = suspecting("a").last_sent(Type.PONG)
    assert [entry.id[0] for entry in pong.gossip if entry.flags & messages.PFAIL] == ["a"]


def test_a_pong_ends_a_suspicion():
    bench = suspecting("a")
    bench.hear("a", Type.PONG)
    assert bench.health("a") == "ok"


@pytest.mark.parametrize(("suspects", "is_up"), [("ab", True), ("abd", False)])
def test_a_master_serves_only_while_it_reaches_a_majority(suspects, is_up):
    assert suspecting(suspects).cluster.is_up == is_up


def test_a_master_that_returns_from_a_minority_waits_before_it_serves():
    bench = suspecting("abd")
    bench.silent.clear()
    bench.wait(TIMEOUT_MS - TICK_MS)
    assert not bench.cluster.is_up
    bench.wait(TICK_MS)
    assert bench.cluster.is_up


# -- FAIL ---------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("name", "reporters", "health"),
    [
        pytest.param("c", "bd", "FAIL", id="a master counts itself"),
        pytest.param("c", "b", "PFAIL", id="a minority is not enough"),
        pytest.param("c", "bb", "PFAIL", id="a master counts once"),
        pytest.param("c", "br", "PFAIL", id="a replica does not count"),
        pytest.param("c", "bz", "PFAIL", id="a master without slots does not count"),
        pytest.param("t", "bd", "PFAIL", id="a replica does not count itself"),
        pytest.param("t", "bde", "FAIL", id="a replica can find the majority"),
    ],
)
def test_a_suspect_fails_when_a_majority_of_the_masters_agree(name, reporters, health):
    bench = suspecting("a", name)
    bench.report(reporters, about="a")
    assert bench.health("a") == health


def test_reports_count_only_once_this_node_has_its_own_suspicion():
    bench = Bench("c")
    bench.silent.add("a")
    bench.report("bde", about="a")
    assert bench.health("a") == "ok"
    bench.wait(TIMEOUT_MS + TICK_MS)
    assert bench.health("a") == "FAIL"


@pytest.mark.parametrize(("age_ms", "health"), [(2 * TIMEOUT_MS, "FAIL"), (2 * TIMEOUT_MS + TICK_MS, "PFAIL")])
def test_a_report_expires_after_two_node_timeouts(age_ms, health):
    bench = suspecting("a")
    bench.report("b", about="a")
    bench.wait(age_ms)
    bench.report("d", about="a")
    assert bench.health("a") == health


def test_a_master_can_withdraw_its_report():
    bench = suspecting("a")
    bench.report("b", about="a")
    bench.report("b", about="a", flags=messages.MASTER)
    bench.report("d", about="a")
    assert bench.health("a") == "PFAIL"


def test_all_nodes_are_told_of_a_failure_once():
    bench = suspecting("a")
    bench.report("bde", about="a")
    bench.wait(TIMEOUT_MS)
    assert bench.receivers(Type.FAIL) == "abdezrst"


@pytest.mark.parametrize(("subject", "health"), [("a", "FAIL"), ("c", "ok")])
def test_a_fail_message_is_believed_except_about_oneself(subject, health):
    bench = Bench("c")
    bench.fail(subject)
    assert bench.health(subject) == health


@pytest.mark.parametrize("name", "rz")
def test_a_failed_node_without_slots_is_cleared_by_its_first_pong(name):
    bench = Bench("c")
    bench.fail(name)
    bench.hear(name, Type.PONG)
    assert bench.health(name) == "ok"


@pytest.mark.parametrize(("after_ms", "health"), [(2 * TIMEOUT_MS, "FAIL"), (2 * TIMEOUT_MS + TICK_MS, "ok")])
def test_a_failed_master_with_slots_is_cleared_only_after_two_node_timeouts(after_ms, health):
    bench = Bench("c")
    bench.fail("a")
    bench.wait(after_ms)
    bench.hear("a", Type.PONG)
    assert bench.health("a") == health


def test_a_restarted_node_remembers_a_failure_and_counts_its_time_anew():
    bench = Bench("c")
    bench.fail("a")
    bench.wait(TICK_MS)
    restarted = Bench("c", bench.file)
    restarted.wait(2 * TIMEOUT_MS)
    assert (restarted.health("a"), restarted.redis.ask("SET k v")) == ("FAIL", "CLUSTERDOWN The cluster is down")
    restarted.wait(TIMEOUT_MS)
    assert restarted.cluster.is_up


# -- the candidate ------------------------------------------------------------------------------------------------------


def time_to_election_ms(bench):
    """Wait until the replica asks for votes.  Return how long that took, or None after ten seconds."""
    bench.outbox.clear()
    for waited_ms in range(0, 10_000, TICK_MS):
        if bench.receivers(Type.AUTH_REQ):
            return waited_ms
        bench.wait(TICK_MS)
    return None


def orphan(**settings):
    """Return a replica whose master has just failed."""
    bench = Bench("r", **settings)
    bench.fail("a")
    return bench


def candidate():
    bench = orphan()
    assert time_to_election_ms(bench)
    return bench


def wins_with(bench, voters, **fields):
    for voter in voters:
        bench.hear(voter, Type.AUTH_ACK, **fields)
    return bench.view.myself.is_master


def test_a_suspicion_starts_no_election():
    assert time_to_election_ms(suspecting("a", "r")) is None


def test_a_master_without_slots_is_not_replaced():
    bench = orphan()
    bench.redis.ask("CLUSTER DELSLOTSRANGE 0 99")
    assert time_to_election_ms(bench) is None


def test_a_replica_with_no_failover_starts_no_election():
    assert time_to_election_ms(orphan(cluster_replica_no_failover=True)) is None


def test_a_replica_that_has_stopped_before_a_write_starts_no_election_and_tells_its_rivals():
    bench = orphan()
    bench.engine.replication.replica.gap = Gap.LATER_WRITES
    assert time_to_election_ms(bench) is None
    assert "myself,slave,nofailover" in bench.redis.ask("CLUSTER NODES")


@pytest.mark.parametrize(("age_s", "runs"), [(31, True), (33, False), (None, False)])
def test_a_replica_with_old_data_or_none_starts_no_election(age_s, runs):
    """The limit is the ping period of ten seconds, ten node timeouts, and one more for detecting the failure."""
    bench = Bench("r", cluster_replica_validity_factor=10)
    if age_s is not None:
        bench.engine.replication.replica.down_since_s = bench.engine.monotonic_ms() / 1000 - age_s
    bench.fail("a")
    assert bool(time_to_election_ms(bench)) == runs


@pytest.mark.parametrize(
    ("rival", "fields", "least_ms"),
    [
        pytest.param("s", {"offset": 0}, 500, id="an equal rival"),
        pytest.param("s", {"offset": 9}, 1500, id="a better rival"),
        pytest.param("s", {"offset": 9, "flags": messages.NOFAILOVER}, 500, id="a rival that never runs"),
        pytest.param("t", {"offset": 9}, 500, id="a replica of another master"),
    ],
)
def test_a_replica_waits_a_second_longer_for_each_better_one(rival, fields, least_ms):
    bench = Bench("r")
    bench.hear(rival, Type.PONG, **fields)
    bench.fail("a")
    assert least_ms <= time_to_election_ms(bench) <= least_ms + 500


def test_the_wait_grows_if_a_better_replica_shows_up_meanwhile():
    bench = orphan()
    bench.hear("s", Type.PONG, offset=9)
    assert 1500 <= time_to_election_ms(bench) <= 2000


def test_equal_replicas_wait_for_different_times():
    waits = set()
    for seed in range(4):
        bench = Bench("r")
        bench.engine.random.seed(seed)
        bench.fail("a")
        waits.add(time_to_election_ms(bench))
    assert len(waits) > 1


def test_a_replica_tells_its_rivals_its_offset_when_the_master_fails():
    bench = Bench("r")
    bench.outbox.clear()
    bench.fail("a")
    assert "s" in bench.receivers(Type.PONG)


def test_a_candidate_asks_in_a_new_epoch_that_is_durable():
    request, file = candidate().last_sent(Type.AUTH_REQ)
    assert (request.current_epoch, request.config_epoch, request.slots) == (EPOCH + 1, 1, slot_range(0, 99))
    assert f"currentEpoch {EPOCH + 1} " in file


@pytest.mark.parametrize(("voters", "wins"), [("bcd", True), ("bc", False), ("bcc", False), ("bcsz", False)])
def test_a_candidate_needs_a_majority_of_the_masters_with_slots(voters, wins):
    assert wins_with(candidate(), voters) == wins


def test_votes_of_an_earlier_epoch_do_not_count():
    assert not wins_with(candidate(), "bcd", current_epoch=EPOCH)


def test_the_majority_does_not_shrink_during_an_election():
    bench = candidate()
    bench.redis.ask("CLUSTER DELSLOTSRANGE 300 16383")
    assert not wins_with(bench, "bc")


def test_a_vote_is_void_once_its_master_has_lost_all_slots():
    bench = candidate()
    wins_with(bench, "bc")
    bench.redis.ask("CLUSTER DELSLOTSRANGE 100 199")
    assert not wins_with(bench, "d")


def test_an_election_ends_after_two_node_timeouts():
    bench = candidate()
    bench.wait(2 * TIMEOUT_MS + TICK_MS)
    assert not wins_with(bench, "bcd")


def test_the_next_election_begins_after_four_node_timeouts_without_the_old_votes():
    bench = candidate()
    wins_with(bench, "bc")
    assert 500 <= time_to_election_ms(bench) - 4 * TIMEOUT_MS <= 1000 + TICK_MS
    assert (bench.view.current_epoch, wins_with(bench, "d")) == (EPOCH + 2, False)


def test_the_winner_makes_its_claim_durable_and_announces_it():
    bench = candidate()
    wins_with(bench, "bcd")
    pong, file = bench.last_sent(Type.PONG)
    assert (pong.master, pong.config_epoch, pong.slots) == ("", EPOCH + 1, slot_range(0, 99))
    assert f"myself,master - 0 0 {EPOCH + 1} connected 0-99" in file


@pytest.mark.parametrize("name", "as")
def test_the_old_master_and_the_other_replica_follow_the_winner(name):
    bench = Bench(name)
    bench.hear("r", Type.PONG, master="", config_epoch=EPOCH + 1)
    assert bench.view.myself.master is bench.node("r")


# -- the voter ----------------------------------------------------------------------------------------------------------


def voter(name="c", file=None):
    bench = Bench(name, file)
    bench.fail("a")
    bench.fail("b")
    return bench


def votes_for(bench, replica, epoch=EPOCH + 1, **fields):
    bench.outbox.clear()
    bench.hear(replica, Type.AUTH_REQ, current_epoch=epoch, **fields)
    return bench.receivers(Type.AUTH_ACK) == replica


def test_only_a_master_with_slots_votes():
    assert [votes_for(voter(name), "r") for name in "czs"] == [True, False, False]


def test_only_the_replica_of_a_failed_master_gets_a_vote():
    assert not votes_for(suspecting("a"), "r")


def test_a_request_of_a_past_epoch_gets_no_vote():
    assert not votes_for(voter(), "r", EPOCH - 1)


def test_a_master_votes_once_in_an_epoch():
    bench = voter()
    assert [votes_for(bench, "r"), votes_for(bench, "t"), votes_for(bench, "t", EPOCH + 2)] == [True, False, True]


def test_a_vote_is_durable_before_it_is_sent():
    bench = voter()
    votes_for(bench, "r")
    _, file = bench.last_sent(Type.AUTH_ACK)
    assert not votes_for(voter(file=file), "s")


def test_the_winner_does_not_vote_in_the_epoch_of_its_election():
    bench = candidate()
    wins_with(bench, "bcd")
    bench.fail("b")
    assert not votes_for(bench, "t")


@pytest.mark.parametrize(("after_ms", "votes"), [(2 * TIMEOUT_MS - TICK_MS, False), (2 * TIMEOUT_MS, True)])
def test_the_replicas_of_one_master_get_one_vote_in_two_node_timeouts(after_ms, votes):
    bench = voter()
    votes_for(bench, "r")
    bench.wait(after_ms)
    assert votes_for(bench, "s", EPOCH + 2) == votes


def test_a_replica_that_claims_a_slot_with_a_newer_owner_gets_no_vote():
    assert not votes_for(voter(), "r", slots=slot_range(0, 100))


# -- the manual failover ------------------------------------------------------------------------------------------------


def test_a_manual_failover_gets_a_vote_although_the_master_is_up():
    assert votes_for(Bench("c"), "r", message_flags=messages.FORCE_VOTE)


def test_a_master_pauses_only_for_its_own_replica_and_only_for_ten_seconds():
    bench = Bench("a")
    bench.hear("t", Type.MFSTART)
    assert bench.engine.pause.what is None
    bench.hear("r", Type.MFSTART)
    bench.wait(10_000)
    assert bench.engine.pause.what == "writes"
    bench.wait(TICK_MS)
    assert bench.engine.pause.what is None


@pytest.mark.parametrize(
    ("flags", "offset", "asks"), [(messages.PAUSED, 0, True), (messages.PAUSED, 9, False), (0, 0, False)]
)
def test_the_replica_asks_as_soon_as_it_has_all_writes_of_its_paused_master(flags, offset, asks):
    bench = Bench("r")
    bench.engine.replication.replica.state = CONNECTED
    bench.redis.ask("CLUSTER FAILOVER")
    bench.hear("a", Type.PING, message_flags=flags, offset=offset)
    assert (bench.receivers(Type.MFSTART), bool(bench.receivers(Type.AUTH_REQ))) == ("a", asks)


def test_the_offset_of_a_replica_does_not_count_before_its_resync():
    bench = Bench("r")
    bench.redis.ask("CLUSTER FAILOVER")
    bench.hear("a", Type.PING, message_flags=messages.PAUSED, offset=0)
    assert bench.receivers(Type.AUTH_REQ) == ""


def test_a_forced_failover_does_not_wait_for_the_master():
    bench = Bench("r")
    bench.redis.ask("CLUSTER FAILOVER FORCE")
    assert time_to_election_ms(bench) == TICK_MS
