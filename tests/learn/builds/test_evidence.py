"""What a failure leaves: the passed rules, any node's traceback, the log, the folders and the page."""

import asyncio
import re
from contextlib import ExitStack

import psutil
import pytest

from mini_infra.learn.builds import log, redis, tasks
from mini_infra.learn.builds.cluster import Cluster, Load, Options, Stage
from mini_infra.learn.builds.connection import Reply, as_text, first_difference
from mini_infra.learn.builds.evidence import evidence_of
from mini_infra.learn.builds.failure import Failure
from mini_infra.learn.builds.kafka_client import values_from
from mini_infra.learn.builds.node import members_of
from mini_infra.learn.builds.page import page
from mini_infra.learn.builds.report import report
from mini_infra.learn.builds.story import mentions
from tests.learn.builds.checking import PYTHON, build
from tests.learn.nano.rules import FOLDER

TRACEBACKS = {
    # the error and its place, and what the program has printed
    ("AttributeError", 'mine.py", line 7'): """Traceback (most recent call last):
  File "/usr/lib/python3.11/asyncio/events.py", line 80, in _run
    self._context.run(self._callback, *self._args)
  File "mine.py", line 7, in elect
    state.epoc += 1
    ^^^^^^^^^^
AttributeError: 'State' object has no attribute 'epoc'""",
    ("KeyError", 'mine.py", line 3'): """  + Exception Group Traceback (most recent call last):
  |   File "mine.py", line 9, in <module>
  | ExceptionGroup: unhandled errors in a TaskGroup (1 sub-exception)
  +-+---------------- 1 ----------------
    | Traceback (most recent call last):
    |   File "mine.py", line 3, in beat
    |     {}[1]
    |     ~~^^^
    | KeyError: 1
    +------------------------------------""",
    (
        "nil map",
        "mine.go:5",
    ): "panic: assignment to entry in nil map\n\ngoroutine 1 [running]:\nmain.main()\n\t/mine.go:5 +0x2e",
    ("NullPointerException", "Mine.java:3"): """Exception in thread "Thread-0" java.lang.NullPointerException
\tat Mine.elect(Mine.java:3)
\tat java.base/java.lang.Thread.run(Thread.java:840)""",
    ("TypeError", "mine.js:1:26"): """/mine.js:1
function elect(s) { s.a.b }
                        ^

TypeError: Cannot read properties of undefined (reading 'b')
    at elect (/mine.js:1:26)
    at node:internal/main/run_main_module:28:49""",
    ("out of bounds", "main.rs:4:5"): """thread '<unnamed>' panicked at src/main.rs:4:5:
index out of bounds: the len is 0 but the index is 1
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace""",
}
RESET = b'Traceback (most recent call last):\n  File "mine.py", line 2, in serve\nConnectionResetError: [Errno 104]\n'


@pytest.fixture
async def cluster(tmp_path):
    """Three nodes, which are not started yet."""
    with ExitStack() as cleanup:
        yield Cluster(Stage(None, nodes=3), Options([*PYTHON, FOLDER / "nano_redis.py"], 1, 5), tmp_path, cleanup)


@pytest.fixture
def stages(monkeypatch):
    """Return a function that replaces the stages of Redis by checks with these labels."""

    def replace(checks):
        monkeypatch.setattr(tasks, "titles", lambda subject: dict.fromkeys(checks, "Title"))
        monkeypatch.setattr(redis, "STAGES", [Stage(check, nodes=1) for check in checks.values()])

    return replace


@pytest.mark.parametrize("words", TRACEBACKS, ids=lambda words: words[0])
async def test_the_report_shows_another_nodes_traceback_despite_resets_and_a_flood(words, cluster, monkeypatch):
    monkeypatch.setattr(log, "ENTRIES_MAX", 50)
    flood = b"".join(b"heartbeat %d\n" % number for number in range(200))
    cluster.nodes[1].output.receive(RESET)
    for byte in RESET + TRACEBACKS[words].encode() + b"\n":
        cluster.nodes[0].output.receive(bytes([byte]))
    cluster.nodes[0].output.receive(flood + RESET)
    cluster.log.add("failure", [], cluster.rule)
    text = report(evidence_of(cluster, Failure(2, sent="long " * 200, expected="long " * 200, received="long " * 200)))
    assert all(each in text for each in ("Node 0 has printed a traceback", *words)), text
    assert "heartbeat" not in text and len(text.splitlines()) < 20
    assert words[1] in cluster.log.as_text() and "entries of the busiest nodes are left out" in cluster.log.as_text()
    assert len(cluster.log.entries()) < 100


async def test_the_page_marks_the_last_attempt_of_the_lost_write_and_output_stays_text(cluster):
    key = cluster.draw("key")
    for node in 0, 1:
        cluster.log.add("request", [node], f"SET {key} <value>")
    cluster.nodes[2].output.receive(key.encode() + b"<script>alert(1)</script>\x1b[2J\xff<value>\n")
    for number in range(1000):
        cluster.log.add("request", [0], f"GET {key} {number} <value>")
    cluster.log.add("request", [2], f"SET {key} <value>")  # no retry, because it comes after a read
    cluster.log.add("failure", [], cluster.rule)
    evidence = evidence_of(
        cluster, Failure(0, "<value>", sent=f"to node 0: GET {key} 500 <value>", received="<img src=x>")
    )
    html = page(evidence)
    assert evidence.details["write"].endswith(f"to node 1: SET {key} <value>")
    assert f"GET {key} 500 &lt;value&gt; <small>the failed request" in html and "alert(1)" in html
    assert not re.search("<script|<img|<value|\x1b", html) and "\x1b" not in evidence.log
    assert html.count('class="seq-row') < 750
    assert [html.count(f'id="{target}"') for target in re.findall(r'href="#(.+?)"', html)] == [1]


async def test_the_story_has_only_the_failing_key_and_the_links_that_were_cut_at_its_write(cluster):
    key = cluster.draw("key")
    other = cluster.draw("key")
    cluster.cut(2, 0)
    cluster.delay(1, 2, 0.2)
    for name in key, other:
        cluster.log.add("request", [0], f"SET {name} 1")
        cluster.nodes[1].output.receive(f"handoff: {name}\n".encode())
    cluster.heal()
    for _ in range(50):
        cluster.log.add("request", [1], f"GET {key}")
    cluster.log.add("failure", [], cluster.rule)
    evidence = evidence_of(cluster, Failure(1, key, sent=f"to node 1: GET {key}"))
    story, chart, whole_run = evidence.sections
    assert evidence.details["faults"].endswith("link 0-2 cut; link 1-2 delayed by 0.2 s")
    assert evidence.details["then"] == "healed the network"
    assert f"handoff: {key}" in story and other not in story and other in whole_run
    assert (story.count('class="seq-cut"'), story.count(f"GET {key}")) == (1, 2)
    assert re.findall(r'>(link .-.)<|class="(cut|delayed)"', chart) == [
        ("link 0-2", ""), ("", "cut"), ("link 1-2", ""), ("", "delayed")
    ]  # fmt: skip


def test_a_printed_line_belongs_to_a_partition_unless_it_names_another():
    ours = ["topic-3-owl-1: leader 2", "topic-3-owl/1", "('topic-3-owl', 1)", "created topic-3-owl"]
    others = ["topic-3-owl-2: leader 1", "topic-3-owl partition 0", "topic-13-owl-1"]
    assert [line for line in ours + others if mentions(line, "topic-3-owl-1")] == ours


def test_a_report_names_the_first_difference():
    assert first_difference(b"." * 5000 + b"tea", b"." * 5000) == "after 5,000 bytes: the end in place of tea"
    assert as_text("é\r\n".encode() + b"\xff") == r"é\r\n\xff"
    records = [(7, "a"), (8, "b"), (7, "c")]
    with pytest.raises(Failure, match="offset 7 comes twice: 7:c stands where offset 9 is due"):
        values_from(7, Reply(1, "Fetch", "", b"", {"records": records}))


@pytest.mark.processes
async def test_a_cut_link_and_a_frozen_replica_hold_back_only_that_replica(cluster):
    async def confirm(count):
        await master.write()
        await master.call("WAIT", count, 0, gives=redis.integer(count))
        if count < 2:
            await master.call("WAIT", 2, 100, gives=redis.integer(1))

    await cluster.start(*cluster.all)
    master = redis.Client(cluster, 0)
    await confirm(2)
    cluster.cut(0, 1)
    await confirm(1)
    cluster.heal()
    cluster.freeze(2)
    await confirm(1)
    states = [psutil.Process(pid).status() for pid in members_of(cluster.nodes[2].process.pid)]
    assert len(states) == 2 and states.count("stopped") <= 1, "the lifeline stays awake"
    cluster.resume(2)
    cluster.delay(0, 2, 0.1)
    await confirm(2)
    write, wait = [entry for entry in cluster.log.entries() if entry.kind == "request"][-2:]
    assert wait.reply_time_s - write.time_s >= 0.2


@pytest.mark.processes
def test_a_stage_is_repeated_until_it_fails_and_the_failure_keeps_its_evidence(stages, tmp_path, monkeypatch):
    async def first(cluster):
        runs.append(("1a", cluster.seed))

    async def second(cluster):
        runs.append(("1b", cluster.seed))
        cluster.rule = "A write is taken."
        await redis.Client(cluster, 0).call("SET", "key", "precious", gives=redis.OK)
        cluster.rule = "A write stays."
        await cluster.kill(0)
        if cluster.seed == 8:
            raise Failure(0, write="precious")

    runs = []
    stages({"1a": first, "1b": second, "2": None})
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    options = ["--stage=1", "--seed=7", "--repeat=5", "--timeout-factor=5", "--"]
    result = build("redis", *options, *PYTHON, FOLDER / "nano_redis.py", keep=True)
    assert (result.exit_code, runs) == (1, [("1a", 7), ("1b", 7), ("1a", 8), ("1b", 8)])
    assert "  ok  A write is taken.\nFAIL  1b. Title\nRule: A write stays." in result.output
    assert "to node 0: SET key precious" in result.output and "--stage 1b --seed 8 --repeat 5" in result.output
    assert list(tmp_path.iterdir()) == [result.evidence]
    assert "precious" in (result.evidence / "node-0/log.jsonl").read_text()
    assert "the lost write" in (result.evidence / "run.html").read_text()
    text = (result.evidence / "log.txt").read_text()
    assert re.search(r"request 1 +SET key precious.*reply 1 +\+OK.*killed node 0.*failure", text, re.DOTALL), text
    assert re.search("node 0 +output .*ready", text)


@pytest.mark.processes
def test_a_failure_of_the_load_is_reported_under_the_rule_of_its_moment(stages):
    async def refuse():
        raise Failure(0, received="a wrong reply")

    async def stage(cluster):
        cluster.rule = "The load is served."
        async with Load(cluster, refuse):
            await asyncio.sleep(cluster.eventually_s)  # the load's failure ends this wait
            cluster.rule = "A later rule."

    stages({"1": stage})
    result = build("redis", "--stage=1", "--timeout-factor=5", "--", *PYTHON, FOLDER / "nano_redis.py")
    assert "Rule: The load is served." in result.output and "a wrong reply" in result.output
