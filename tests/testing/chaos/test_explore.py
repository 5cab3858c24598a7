"""`explore()` and `mini chaos explore` on real processes.  Most tests run a few trials on a worker with a planted bug."""

import re
import shlex
import socket
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from cli.chaos import chaos as command
from docs.examples.chaos import conftest, test_payments
from mini_infra.testing.chaos.chaos import Inconclusive
from mini_infra.testing.chaos.exploring.harness import TIMING
from tests.testing.rig import pytest_in

ledger = conftest.ledger
postgres_url = pytest.fixture(conftest.postgres_url.__wrapped__, scope="module")

WORKER = [sys.executable, "-S", str(Path(__file__).with_name("buggy_worker.py"))]
FINISH = "MULTI RPUSH done, LREM jobs:busy"


@pytest.fixture(autouse=True)
def timing(monkeypatch):
    """Shorten the waits for timers, because the workers of this file have none.  The deadlines stay long."""
    for name, seconds in {"idle_s": 0.5, "stall_s": 0.2, "outage_s": 0.5, "recovery_s": TIMING.recovery_s}.items():
        monkeypatch.setattr(TIMING, name, seconds)
    monkeypatch.setattr(TIMING, "batch_s", 30)
    return TIMING


@pytest.fixture
def start(mini_redis, mini_chaos):
    def start(*bugs, name="worker", shell="exec {}", **env):
        words = ["sh", "-c", shell.format(shlex.join([*WORKER, *bugs]))]
        mini_chaos.start(name, words, env={"REDIS_URL": mini_chaos.via(mini_redis), **env})

    return start


@pytest.fixture
def explore(redis_client, mini_chaos):
    usual = {"send": lambda job: redis_client.rpush("jobs", job), "done": lambda: redis_client.lrange("done", 0, -1)}
    return lambda *only, **options: mini_chaos.explore(only=only, **usual | options)


@pytest.fixture
def api():
    """A payment provider that is not idempotent."""

    class Provider(BaseHTTPRequestHandler):
        def do_POST(self):
            server.charges.append(self.path.rpartition("/")[2])
            time.sleep(server.delay_s)
            self.send_response_only(200)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Provider) as server:
        server.charges, server.url = [], f"http://127.0.0.1:{server.server_port}"
        server.delay_s = 0
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


def test_a_correct_worker_passes_every_trial(start, explore):
    start("forks")
    table = explore()
    assert re.match(r'"exactly once" holds: 19 ok, 3 not tried in \d+ s; not covered: takeovers\n', table), table
    assert re.search(r"BLMOVE jobs( +ok){6}\n", table) and "child killed after" in table


def test_a_loss_in_a_batch_keeps_its_number_and_only_one_is_repeated(start, explore, mini_chaos, timing, monkeypatch):
    monkeypatch.setattr(timing, "probe_s", 1)
    start("prefetches")
    said = []
    mini_chaos._say = said.append
    with pytest.raises(AssertionError, match=r"(?s)2 LOST.*batch +LOST job \d+ \(not repeated\)") as failure:
        explore("reset * in a batch", "kill * in a batch")
    [repeat] = [line for line in said if line.startswith("Repeating")]
    assert repeat.removeprefix("Repeating alone, after ") in str(failure.value)


def test_a_copy_takes_over_from_a_frozen_worker_at_the_write_with_the_effect(start, explore, api, mini_chaos):
    start(API_URL=mini_chaos.via(api.url))
    table = explore("frozen worker", second_worker=True, guarantee="at least once")
    assert f"frozen worker at {FINISH}   ok (twice)" in table, table
    assert list(mini_chaos._supervisor.state().running) == ["worker"]


def test_a_done_that_lists_too_much_or_drops_a_job_is_no_pass(start, explore, redis_client):
    start()
    sent = []
    with pytest.raises(Inconclusive, match=r"`done` lists job \d+, which was sent while all workers were frozen"):
        explore("graceful stop", send=sent.append, done=sent.copy)
    with pytest.raises(Inconclusive, match=r"`done` has listed job \d+, and lists it no longer"):
        explore("graceful stop", done=lambda: redis_client.lrange("done", -2, -1))


def test_a_strict_test_needs_a_relay_for_each_connection(start, explore, api):
    api.delay_s = 0.5
    start(API_URL=api.url)
    with pytest.raises(
        Inconclusive, match=rf"\n\nworker connects to 127.0.0.1:{api.server_port} without a relay.*\nNot"
    ):
        explore("restart while idle", strict=True)


def test_any_tcp_server_gets_an_outage_and_no_outage_refuses_send(start, explore, api, mini_redis, mini_chaos):
    def send(job):
        with socket.create_connection((mini_redis.host, mini_redis.port)) as connection:
            connection.sendall(b"RPUSH jobs %d\r\n" % job)
            assert connection.recv(99)

    start(API_URL=mini_chaos.via(api.url.replace("http", "mysql+pymysql")))
    table = explore("outage of *", send=send, strict=True)
    assert "the steps at mysql\n\noutage of mysql   ok\noutage of redis   ok\n" in table, table


def test_the_example_loses_a_job_at_its_mark(mini_redis, redis_client, mini_chaos):
    mini_chaos._trials = ["kill after *SET seen:*"]
    with pytest.raises(AssertionError, match=r"LOST job (\d+): worker: kill after SET seen:\* NX\n.*\n.*payment \1\n"):
        test_payments.test_each_payment_counts_once("wrong", mini_redis, redis_client, mini_chaos)


def test_the_fixed_example_survives_that_kill(mini_redis, redis_client, mini_chaos):
    mini_chaos._trials = ["kill after *SET seen:*"]
    test_payments.test_each_payment_counts_once("fixed", mini_redis, redis_client, mini_chaos)
    assert "holds: 1 ok" in mini_chaos.summaries[0]


def test_the_second_worker_of_a_pipeline_has_trials_of_its_own_and_its_loss_can_be_accepted(start, explore):
    start(name="first", TARGET="mails")
    start("pops", name="second", SOURCE="mails")
    with pytest.raises(AssertionError, match=r"(?s)1 ok, 1 LOST.*LOST job \d+: second: kill after BLPOP mails"):
        explore("kill after BL*")
    assert re.search(r"BLPOP mails +lost job \d+ \(accepted\)", explore("second: kill after BL*", accept=["second: *"]))


def test_a_job_that_the_broker_still_has_is_undecided_and_its_key_is_named(start, explore):
    start("forgets")
    with pytest.raises(Inconclusive, match=r"undecided job \d+: .*\n.*work still waits in jobs:busy\."):
        explore("kill after BLMOVE jobs", wait_s=0.5)


def test_a_write_that_comes_a_while_after_the_effect_is_a_step(start, explore, timing):
    timing.idle_s = 4
    start("counts late")
    assert "holds: 1 ok" in explore("kill before INCR count")


def test_a_lost_response_of_a_service_shows_a_duplicate(start, explore, api, mini_chaos):
    start(API_URL=mini_chaos.via(api.url))
    trials = "reset before POST /charges/*", "response lost POST /charges/*", "stall", "outage of http"
    with pytest.raises(AssertionError, match=r"(?s)3 ok, 1 DUPLICATED.*DUPLICATED job \d+: worker: response lost POST"):
        explore(*trials, done=api.charges.copy)


def test_a_worker_that_hangs_after_an_outage_is_stuck_under_any_guarantee(start, explore, mini_chaos, timing):
    def say(line):
        """The wait for the worker that hangs is short, and the wait for the restarted one is as long as ever."""
        timing.recovery_s = 1 if line.startswith(("Trial", "Repeating")) else 40

    start("hangs")
    mini_chaos._say = say
    with pytest.raises(AssertionError, match="STUCK: outage of redis"):
        explore("outage of redis", guarantee="at most once")


def test_a_failure_that_does_not_repeat_is_undecided(start, explore, redis_client, mini_chaos):
    def send(job):
        """This loses one job of the first trial by itself."""
        if not (said[-1].startswith("Trial") and redis_client.set("dropped", job, nx=True)):
            redis_client.rpush("jobs", job)

    start()
    mini_chaos._say = (said := []).append
    with pytest.raises(Inconclusive, match=r"ended with LOST job \d+, but alone it did not fail again"):
        explore("outage of redis", send=send)


def test_a_stop_behind_a_shell_says_who_was_killed(start, explore, api, mini_chaos):
    start("pops", shell="{}; true", API_URL=mini_chaos.via(api.url))
    with pytest.raises(AssertionError, match=r"python\S* got no SIGTERM from the test, and was killed when sh ended"):
        explore("graceful stop")


def test_a_trial_without_a_name_and_a_worker_without_a_job_are_no_pass(start, explore):
    start()
    with pytest.raises(Inconclusive, match=r"(?s)No trial is called 'burn'.*" + FINISH):
        explore("burn")
    start(name="misspelt", SOURCE="jbos")
    with pytest.raises(Inconclusive, match=r"(?s)no trial in .*No job has reached misspelt"):
        explore("restart while idle")


def test_the_idle_writes_of_a_worker_that_seldom_gets_a_job_are_no_work(start, explore, redis_client, timing):
    timing.idle_s = 1
    start(name="often")
    start("heartbeats", name="seldom", SOURCE="rare")
    table = explore("restart while idle", send=lambda job: redis_client.rpush("jobs" if job % 10 else "rare", job))
    assert "holds: 1 ok" in table


def test_a_first_job_that_is_lost_or_duplicated_is_named_in_a_pass_of_at_least_once(
    start, explore, redis_client, timing, monkeypatch
):
    def send(job):
        copies = {1: 0, 2: 2}.get(job, 1)
        for _ in range(copies):
            redis_client.rpush("jobs", job)

    monkeypatch.setattr(timing, "probe_s", 1)
    start()
    table = explore("restart while idle", send=send, guarantee="at least once", strict=True)
    assert "the start (job 1 never done), the start (job 2 done more than once)\n" in table
    assert "starts at the newest record" in table


def test_a_worker_that_cannot_start_is_no_pass(explore, mini_chaos):
    mini_chaos.start("worker", ["sh", "-c", "echo no such module; exit 1"])
    with pytest.raises(Inconclusive, match=r"worker has never connected.*\nworker \| no such module"):
        explore()
    for wrong, message in [({"guarantee": "once"}, "is one of"), ({"accept": "stall"}, "must be a list")]:
        with pytest.raises(ValueError, match=message):
            explore(**wrong)
    with pytest.raises(ValueError, match="must list the numbers"):
        explore(done=lambda: ["payment-1"])


CONSUMER = """
import os, psycopg, time
from confluent_kafka import Consumer
settings = {"group.id": "g", "auto.offset.reset": "earliest", "auto.commit.interval.ms": 200}
consumer = Consumer({"bootstrap.servers": os.environ["BROKERS"], **settings, **eval(os.environ["SETTINGS"])})
consumer.subscribe(["jobs"])
database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
while True:
    if (record := consumer.poll(1)) and not record.error():
        database.execute("INSERT INTO ledger VALUES (%s, %s) ON CONFLICT DO NOTHING", [int(record.value())] * 2)
        if "enable.auto.offset.store" in os.environ["SETTINGS"]:
            consumer.store_offsets(record)
"""


@pytest.mark.parametrize(
    ("settings", "verdict"),
    [
        ({"session.timeout.ms": 300_000}, "LOST job"),
        ({"group.protocol": "consumer", "enable.auto.offset.store": False}, "holds: 1 ok"),
    ],
    ids=["stored_early", "stored_late"],
)
def test_a_stall_shows_an_early_offset_and_no_session_is_waited_for(
    settings, verdict, mini_kafka, postgres_url, ledger, mini_chaos, timing
):
    """Either session would outlast the wait for a recovery."""
    timing.stall_s = 3
    env = {"BROKERS": mini_chaos.via(mini_kafka), "DATABASE_URL": mini_chaos.via(postgres_url), "SETTINGS": settings}
    producer = Producer({"bootstrap.servers": mini_kafka.url})
    producer.list_topics("jobs", timeout=30)
    mini_chaos.start("worker", [sys.executable, "-c", CONSUMER], env=env)

    def send(job):
        producer.produce("jobs", str(job))
        assert producer.flush(30) == 0

    try:
        table = mini_chaos.explore(send=send, done=ledger, only=["stall"])
    except AssertionError as failure:
        table = str(failure)
    assert verdict in table and "stall at INSERT INTO ledger" in table, table


def test_the_command_prints_how_to_repeat_a_failed_trial():
    client = "redis-cli -u $REDIS_URL"
    words = ["--worker", shlex.join([*WORKER, "pops"]), "--send", f"{client} RPUSH jobs $JOB_ID"]
    words += ["--done", f"{client} LRANGE done 0 -1", "--strict"]
    failed = CliRunner().invoke(command, ["explore", "redis", *words, "--trial", "kill after *"])
    assert failed.exit_code == 1 and "1 ok, 1 LOST" in failed.output, failed.output
    again = shlex.split(failed.stdout.partition("Repeat it: mini chaos ")[2])
    assert again == ["explore", "redis", *words, "--trial", "worker: kill after BLPOP jobs"]
    passed = CliRunner().invoke(command, [*again, "--guarantee", "at most once"])
    assert passed.exit_code == 0 and "ok (missing)" in passed.output, passed.output
    broken = CliRunner().invoke(command, [*again, "--done", "echo oops >&2; false"])
    assert broken.exit_code == 3 and "--done exits with code 1\n  oops" in broken.output, broken.output


IN_A_PROJECT = f"""
import pytest
from mini_infra.testing.chaos.exploring.harness import TIMING

@pytest.mark.parametrize("bug", ["pops", "none"])
def test_it(bug, mini_redis, redis_client, mini_chaos):
    TIMING.idle_s = 0.5
    mini_chaos.start("worker", [*{WORKER}, bug], env={{"REDIS_URL": mini_chaos.via(mini_redis)}})
    mini_chaos.explore(send=lambda n: redis_client.rpush("jobs", n), done=lambda: redis_client.lrange("done", 0, -1))
"""


def test_under_pytest_a_pass_prints_its_table_and_a_failure_its_command(tmp_path):
    (tmp_path / "test_it.py").write_text(IN_A_PROJECT)
    (tmp_path / "lab.py").write_text("raise SystemExit('this is the lab of the project')")
    said = pytest_in(tmp_path, "--rootdir", "..", "--mini-trial", "kill after BL*").stdout
    repeat = "Repeat it: pytest 'test_it.py::test_it[pops]' '--mini-trial=worker: kill after BLPOP jobs'"
    for part in ("1 failed, 1 passed", repeat, 'test_it[none]: "exactly once" holds: 1 ok', "BLMOVE jobs   ok"):
        assert part in said, said
