"""The built-in traces on real processes: each shows what its chapter says, in the order that the server guarantees."""

import re
import signal
import subprocess
from functools import cache

import pytest

from mini_infra.learn.trace.catalogue import TRACES, find
from mini_infra.learn.trace.clients import client_of
from mini_infra.learn.trace.record.folder import ARMED
from mini_infra.learn.trace.running import record_built_in
from mini_infra.learn.trace.show.code import major_calls
from mini_infra.learn.trace.show.page import Page
from mini_infra.learn.trace.show.text import open_rows
from mini_infra.learn.trace.trace import Trace
from tests.effort import THOROUGH
from tests.learn.trace.scripted import labels
from tests.manual.rig import ROOT
from tests.waiting import until
from tooling.processes.child import environment, our_program

pytestmark = pytest.mark.processes

ORDINARY = [trace for trace in TRACES if "-" not in trace.name]
USUAL = [*ORDINARY, *map(find, ["raft-election", "ratelimit-bucket", "rabbit-routing", "lb-idempotency"])]
NAMES = [trace.name for trace in (TRACES if THOROUGH else USUAL)]
SHOWS = {
    "redis": ["SET greeting hello", "write", "fsync starts", "fsync done", "OK"],
    "redis-snapshot": ["SAVE", "write", "rename to dump.rdb", "OK", "BGSAVE", "saving started", "rename to dump.rdb"],
    "redis-expiry": ["SET code", "OK", "write", "GET code", "(nil)"],
    "redis-failover": ["reply 7", "Cut ha-1 off", "SET stock 6 (never read)", "votes for", "is promoted", "reply 7"],
    "ratelimit": ["GET /auth", "EVALSHA", "200 OK"],
    "ratelimit-bucket": ["200 OK", "200 OK", "429", "200 OK"],
    "ratelimit-outage": ["Killed redis", "for /news", "200 OK", "for /login", "503 Service Unavailable"],
    "lb": ["GET /hello", "GET /hello", "200 OK", "200 OK"],
    "lb-tcp": ["GET /stays-open", "200 OK", "GET /second", "200 OK", "GET /third", "200 OK"],
    "lb-retry": ["Killed demo-1", "demo-1 refuses the connection", "GET /hello", "200 OK"],
    "lb-idempotency": ["POST", "POST", "409", "201", "POST", "gets the stored response 201", "201", "GET /charges"],
    "kv": ["Paused", "PUT", "put", "write", "fsync done", "ok", "204 No Content", "Resumed", "write"],
    "kv-siblings": ["PUT", "made siblings", "GET", "300 Multiple Choices", "PUT", "204 No Content"],
    "kv-gossip": ["Killed kv-3", "ping-req", "suspects kv-3", "declares kv-3 dead"],
    "kv-merkle": [
        "POST /admin/repair",
        "hashes depth=1",
        "ok hashes={",
        "digests",
        "push",
        "repaired 1 key (carts/alice)",
    ],
    "kv-handoff": ["Killed", "dead", "PUT", "put", "put", "Started", "handed 1 hint"],
    "rabbit": ["basic.publish", "write", "fsync done", "basic.ack", "basic.deliver", "basic.ack"],
    "rabbit-routing": ["exchange=direct", "pager", "exchange=fanout", "pager", "archive", "exchange=topic", "archive"],
    "rabbit-dead-letters": ["basic.reject", "exchange=dead", "photo 8", "exchange=dead"],
    "rabbit-redelivery": ["redelivered=False", "client 1 has closed a connection", "redelivered=True"],
    "raft": ["basic.publish", "AppendEntries", "fsync done", "fsync done", "basic.ack"],
    "raft-election": ["Killed", "RequestPreVote", "RequestVote", "VoteReply", "is the leader"],
    "kafka": ["Produce acks=-1", "Fetch response", "fsync done", "Fetch fetch_offset=2", "Produce response"],
    "kafka-isr": ["Paused", "Produce acks=-1", "out of sync", "Produce response", "Resumed", "in sync again"],
    "kafka-group": ["OffsetCommit", "JoinGroup", "REBALANCE_IN_PROGRESS", "SyncGroup", "committed_offset=7"],
    "kafka-failover": ["Killed", "is fenced", "now leads orders-0", "Produce response base_offset=1"],
}
"""Words of the rows that are open at first, in their order."""
DECIDES = {
    "redis": ["set_", "Server._open_gate"],
    "redis-snapshot": ["_pieces", "ForkSnapshotter.begin"],
    "redis-expiry": ["ExpiryCycle._expire_sample"],
    "redis-failover": ["may_vote", "promotion_rank"],
    "ratelimit": ["GuardedStore.hit"],
    "ratelimit-bucket": ["take_token"],
    "ratelimit-outage": ["Substitute.hit"],
    "lb": ["RoundRobin.choose"],
    "lb-tcp": ["least_busy"],
    "lb-retry": ["RoundRobin.choose"],
    "lb-idempotency": ["begin"],
    "kv": ["Tally.is_met"],
    "kv-siblings": ["write"],
    "kv-gossip": ["Gossip._probe", "Membership.next_round"],
    "kv-merkle": ["AntiEntropy.exchange"],
    "kv-handoff": ["Handoff.hand_over"],
    "rabbit": ["Queue.deliver_ready"],
    "rabbit-routing": ["DirectMatcher.match", "FanoutMatcher.match", "fits"],
    "rabbit-dead-letters": ["Queue.drop", "Queue.drop_expired"],
    "rabbit-redelivery": ["end_subscriptions"],
    "raft": ["commit_index"],
    "raft-election": ["grants_vote"],
    "kafka": ["must_wait", "high_watermark"],
    "kafka-isr": ["is_lagging", "Partition._expand"],
    "kafka-group": ["Offsets.commit", "Membership._begin_generation", "Membership.sync", "Offsets._fetched"],
    "kafka-failover": ["elect"],
}
"""The functions at which a row opens, so that one click leads to them."""

PLANT = """
import sys
if any(word.endswith((".forker", ".record.node")) for word in sys.orig_argv):
    from chaos.planted import bugs_of
    planted = bugs_of("redis")["reply-before-fsync"].changes[0].applied()
    planted.__enter__()
"""


def run(name):
    try:
        recorded = record_built_in(find(name))
    finally:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    assert recorded.exit_code == 0
    return Page(Trace(recorded.files, [name], subject=find(name).subject))


page_of = cache(run)


def rows_of(page):
    """Return all rows from top to bottom, each as the node that acts and its label."""
    rows = map(page.diagram.row_of, page.diagram.entries.values())
    return [(getattr(row, "source", None) or row.lane, f"{row.text} {row.detail}") for row in rows]


def has_in_order(wanted, texts):
    remaining = iter(texts)
    return all(any(words in text for text in remaining) for words in wanted)


@pytest.mark.parametrize("name", NAMES)
def test_a_trace_shows_its_story_with_all_bytes_decoded_and_no_reply_above_its_request(name):
    page = page_of(name)
    assert has_in_order(SHOWS[name], labels(page)), labels(page)
    assert list(page.trace.warnings()) == []
    messages = [entry.message for entry in page.diagram.entries.values() if entry.message]
    for position, message in enumerate(messages):
        assert message.request not in messages[position:]
        assert message.decoded.values_of("not decoded") == []


@pytest.mark.parametrize("name", NAMES)
def test_an_open_row_of_a_trace_leads_to_each_deciding_function(name):
    page = page_of(name)
    opened = {page.deciding_function(row.id) for row in open_rows(page.diagram.rows) if getattr(row, "id", "")}
    assert set(DECIDES[name]) <= opened
    assert page.deciding_function(page.first_row()) == DECIDES[name][0]


def test_each_trace_has_a_client_and_its_expectations():
    assert [trace.name for trace in TRACES] == list(SHOWS) == list(DECIDES)
    assert [trace.subject for trace in TRACES] == [functions[0] for functions in DECIDES.values()]
    assert all(callable(client_of(trace.server, trace.name)) for trace in TRACES)


@pytest.mark.parametrize("trace", ORDINARY, ids=lambda trace: trace.name)
def test_a_chapter_draws_rows_of_its_trace_and_names_its_failure(trace):
    (chapter,) = ROOT.glob(f"learn/{trace.chapter}-*.md")
    section = chapter.read_text().partition("\n## Follow one request\n")[2].partition("\n## ")[0]
    drawn = set(re.findall(r"[│┤●]  ([\w.-]+)", section))
    assert drawn and drawn <= {label.split()[0] for label in labels(page_of(trace.name))}
    assert re.findall(r"mini trace ([\w-]+)", section) == [
        each.name for each in TRACES if each.chapter == trace.chapter
    ]


def test_a_planted_bug_puts_the_reply_of_redis_above_its_fsync(tmp_path, monkeypatch):
    assert not has_in_order(["OK", "fsync done"], labels(page_of("redis")))
    (tmp_path / "sitecustomize.py").write_text(PLANT)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    shown = labels(run("redis"))
    assert has_in_order(["SET", "OK"], shown)
    assert not has_in_order(["fsync done", "OK"], shown)


@pytest.mark.parametrize("follower", ["kafka-2", "kafka-3"])
def test_with_acks_all_a_follower_has_the_record_on_disk_before_the_response(follower):
    rows = [
        f"{node} {label}" for node, label in rows_of(page_of("kafka")) if re.search("Produce|Fetch|orders-0", label)
    ]
    steps = [f"{follower} {step}" for step in ("write", "fsync done", "Fetch fetch_offset=2")]
    wanted = ["client Produce", *steps, "kafka-1 Produce response"]
    assert has_in_order(wanted, rows), rows


def test_the_high_watermark_of_kafka_waits_and_then_moves():
    """Any replica may be the last to finish its fsync, also the leader."""
    code = page_of("kafka").code
    calls = [call for turn in code.turns for call in major_calls(turn["calls"])]
    rule = [call for call in calls if code.sources[call.source]["name"] == "high_watermark"]
    assert "→ 1" in {call.outcome for call in rule}
    assert {call.arguments["leader_end"] for call in rule if call.outcome == "→ 2"} == {"2"}
    assert code.sources[rule[0].source]["book"].page == "7-kafka.md"


def test_a_vote_of_raft_is_on_disk_before_it_is_sent():
    rows = rows_of(page_of("raft-election"))
    voted = next(position for position, (_, label) in enumerate(rows) if re.match("VoteReply.*granted=True", label))
    voter, vote = rows[voted]
    asked = [label for _, label in rows].index(f"RequestVote {vote.split()[1]}")
    between = [label for node, label in rows[asked:voted] if node == voter and "journal" in label]
    assert has_in_order(["write", "fsync starts", "fsync done"], between), rows


def test_ctrl_c_ends_a_trace_quietly_and_leaves_no_page(tmp_path):
    command = our_program("cli.main", "trace", "redis-expiry")
    variables = environment() | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, cwd=tmp_path, env=variables, stderr=subprocess.PIPE, text=True) as trace:
        assert any("recording" in line for line in trace.stderr)
        until(lambda: any(tmp_path.rglob(ARMED)))  # its client runs
        trace.send_signal(signal.SIGINT)
        assert trace.stderr.read() == ""
    assert trace.returncode == 130
    assert list(tmp_path.glob("*.html")) == []


def test_of_the_retried_posts_only_one_reaches_the_shop():
    page = page_of("lb-idempotency")
    assert page.diagram.lanes == ["client", "lb", "shop"]
    assert [node for node, label in rows_of(page) if label == "POST /charges"].count("lb") == 1


def test_a_route_names_its_queues():
    code = page_of("rabbit-routing").code
    routes = [call.outcome for call in code.shown.values() if code.sources[call.source]["name"] == "Routing.route"]
    assert any('<Queue "pager">' in route and '<Queue "archive">' in route for route in routes), routes
