"""`mini_chaos` and `mini chaos worker`.  Most workers are shell scripts, because those start at once."""

import re
import signal
import subprocess
import sys
from contextlib import closing, suppress

import pika
import psutil
import pytest
from click.testing import CliRunner

from cli.chaos import chaos as command
from mini_infra.testing import Redis, ServerError
from mini_infra.testing.chaos.chaos import Chaos, Inconclusive
from tests.testing.rig import pytest_in


def script(port, text):
    """Return a command that runs `text` with a connection as its descriptor 3."""
    return ["bash", "-c", f"set -e; exec 3<>/dev/tcp/127.0.0.1/{port}; {text}"]


def repeating(port, request):
    return script(port, f"while :; do echo {request} >&3; read <&3; sleep 0.02; done")


@pytest.fixture
def port(mini_redis, mini_chaos):
    mini_chaos.via(mini_redis)
    return mini_redis.port


def test_a_kill_splits_a_pipeline_and_spares_the_tests_own_client(port, redis_client, mini_chaos):
    pipeline = "printf 'INCR earlier\\nLPOP jobs\\nINCR later\\n' >&3"
    wait = "until [[ $REPLY = :1* ]]; do echo DEL go >&3; read <&3; done"
    mini_chaos.start("worker", script(port, f"{wait}; {pipeline}; sleep 60"))
    with mini_chaos.faults(moments=["before redis pop"], timeout_s=0.2):
        redis_client.rpush("jobs", 1, 2)
        assert redis_client.lpop("jobs") == b"1"
        redis_client.set("go", 1)
        mini_chaos.eventually(lambda: redis_client.get("earlier"))
    assert (redis_client.llen("jobs"), redis_client.get("later")) == (1, None)
    assert mini_chaos.report().count("killed just before redis pop.") == 1


def test_the_server_gets_a_publish_and_nothing_after_it(mini_rabbit, mini_chaos, tmp_path):
    url = mini_chaos.via(mini_rabbit)
    text = f"until rm go; do sleep 0.05; done; seq 9 | amqp-publish -u {url} -r jobs -l; sleep 60"
    mini_chaos.start("worker", ["sh", "-c", text], cwd=tmp_path)
    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        (channel := connection.channel()).queue_declare("jobs")
        with mini_chaos.faults(moments=["after amqp publish"], timeout_s=0.2):
            (tmp_path / "go").touch()
            mini_chaos.eventually(lambda: channel.queue_declare("jobs").method.message_count)
        assert channel.queue_declare("jobs").method.message_count == 1


@pytest.mark.parametrize(
    ("verb", "undo"), [("partition", "heal"), ("pause", "resume"), ("kill", "start"), ("stop", "start")]
)
def test_a_verb_halts_one_worker_until_it_is_undone(verb, undo, port, redis_client, mini_chaos):
    def counts_on(name, steps):
        redis_client.delete(name)
        mini_chaos.eventually(lambda: int(redis_client.get(name) or 0) >= steps)

    for name in ("victim", "other"):
        mini_chaos.start(name, repeating(port, f"INCR {name}"))
        counts_on(name, 1)
    getattr(mini_chaos, verb)("victim")
    redis_client.delete("victim")
    counts_on("other", 15)
    assert redis_client.get("victim") in (None, b"1")  # one request may have been on its way
    getattr(mini_chaos, undo)("victim")
    counts_on("victim", 3)


def test_each_block_has_all_faults_and_the_plan_of_its_seed(port, redis_client, mini_chaos):
    for name in "ab":
        mini_chaos.start(name, repeating(port, "LREM jobs 1 1"))
    for _ in range(2):
        with mini_chaos.faults(seed=3, longest=0.01):
            pass
    timeline = "\n".join(sentence for _, sentence in mini_chaos._supervisor.timeline())
    first, second = (re.findall(r"\w+ is (?:killed\.|frozen|shut|cut)", each) for each in timeline.split("seed=3")[1:])
    assert first == second and len(set(first)) == 8
    assert timeline.count("just before redis ack") == timeline.count("just after redis ack") == 4
    assert redis_client.ping()


def test_a_failing_load_leaves_no_fault_behind(port, redis_client, mini_chaos):
    mini_chaos.start("worker", repeating(port, "LREM jobs 1 1"))
    with pytest.raises(KeyError), mini_chaos.faults(hosts=["redis"], kinds=["pause"], longest=600):
        mini_chaos.eventually(lambda: "redis is frozen" in mini_chaos.report())
        raise KeyError
    assert redis_client.ping()


def test_a_missed_moment_warns_and_fails_if_it_was_named(port, mini_chaos):
    mini_chaos.start("worker", repeating(port, "LPOP empty"))
    with (
        pytest.warns(UserWarning, match="missed: after redis pop"),
        mini_chaos.faults(hosts=["worker"], kinds=["kill"], longest=0.01, timeout_s=0.1),
    ):
        mini_chaos.eventually(lambda: "just before redis pop" in mini_chaos.report())
    with pytest.raises(Inconclusive, match="missed"), mini_chaos.faults(moments=["after redis pop"], timeout_s=0.1):
        pass


def test_a_worker_without_any_moment_passes_only_if_the_test_asks_for_none(port, redis_client, mini_chaos):
    mini_chaos.start("worker", repeating(port, "INCR count"))
    mini_chaos.eventually(lambda: redis_client.get("count"))
    brief = {"hosts": ["worker"], "kinds": ["kill"], "longest": 0.01, "timeout_s": 0.1}
    with pytest.raises(Inconclusive, match="no worker has reached"), mini_chaos.faults(**brief):
        pass
    with mini_chaos.faults(moments=[], **brief):
        pass


def test_with_tls_the_kills_are_said_to_be_unaimed(mini_chaos, mini_settings, request):
    mini_settings["kafka"] = {"security.protocol": "SSL"}
    address = mini_chaos.via(request.getfixturevalue("mini_kafka"))
    mini_chaos.start("worker", ["openssl", "s_client", "-connect", address])
    with (
        pytest.warns(UserWarning, match="unaimed for kafka, because a connection uses TLS"),
        mini_chaos.faults(hosts=["worker"], kinds=["kill"], longest=0.01),
    ):
        pass
    assert "worker is killed." in mini_chaos.report()


def test_the_nodes_of_a_cluster_fail_and_come_back(mini_redis_ha, mini_chaos):
    mini_chaos.via(mini_redis_ha)
    mini_chaos.start("worker", repeating(mini_redis_ha.nodes[0].port, "LREM jobs 1 1"))
    with mini_chaos.faults(hosts=["ha-2"], longest=0.01):
        pass
    assert "ha-2 is cut off from its peers and its clients" in mini_chaos.report()
    mini_chaos.eventually(mini_redis_ha._is_formed)


def test_wrong_arguments_are_explained():
    with closing(Chaos()) as chaos:
        chaos.start("worker", ["sleep", 60])
        for call, message in [
            (lambda: chaos.start("worker", ["true"]), "another host"),
            (lambda: chaos.start("other", "node a.js"), "a name and a list"),
            (lambda: chaos.start("other", ["no-such-program"]), "other cannot be started"),
            (lambda: chaos.kill("other"), "no host"),
            (lambda: chaos.via("redis://127.0.0.1"), "one of mini's"),
            (lambda: chaos.via("postgresql:///shop"), "one of mini's"),
            (lambda: chaos.via(Redis()), "has no relay"),
            (chaos.faults(hosts="worker").__enter__, "must be a list"),
            (chaos.faults(kinds=["burn"]).__enter__, "no kind"),
            (chaos.faults(moments=["after amqp ack"]).__enter__, "no moment"),
            (chaos.faults(longest=float("nan")).__enter__, "positive number"),
        ]:
            with pytest.raises((ValueError, OSError, ServerError), match=message):
                call()


WITHOUT_EVIDENCE = """
import pytest

def test_never_connected(mini_redis, mini_chaos):
    mini_chaos.start("worker", ["sh", "-c", "echo $WORD; exit 7"], env={"WORD": 6 * 7, "URL": mini_chaos.via(mini_redis)})
    with mini_chaos.faults():
        pass

def test_no_fault(mini_chaos, mini_redis):
    mini_chaos.start("worker", ["redis-cli", "-u", mini_chaos.via(mini_redis), "PING"])
    mini_chaos.eventually(lambda: "PONG" in mini_chaos.report())

class TestOwnFixture:
    @pytest.fixture
    def mini_chaos(self): ...

    def test_a_later_server_is_as_usual(self, mini_chaos, mini_redis):
        mini_redis.restart()
        assert not mini_redis.has_link
"""


def test_a_test_without_evidence_fails_with_a_report(tmp_path):
    (tmp_path / "test_it.py").write_text(WITHOUT_EVIDENCE)
    (tmp_path / "lab.py").write_text("raise SystemExit('this is the lab of the project')")
    said = pytest_in(tmp_path).stdout
    for part in ("2 failed, 1 passed", "has never connected", "exits with code 7", "worker:\n  42", "No fault has hit"):
        assert part in said, said


FROZEN_FAMILY = """
import time
from mini_infra.testing.chaos.chaos import Chaos
chaos = Chaos()
chaos.start("worker", ["bash", "-c", "sleep 600 & set -m; sleep 600 & echo ready; sleep 600"])
chaos.eventually(lambda: "ready" in chaos.report())
chaos.pause()
print(flush=True)
time.sleep(600)
"""


def is_alive(process):
    with suppress(psutil.NoSuchProcess):
        return process.status() != psutil.STATUS_ZOMBIE


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_no_process_outlives_the_test_even_if_it_is_frozen_or_has_its_own_group(number):
    with subprocess.Popen([sys.executable, "-c", FROZEN_FAMILY], stdout=subprocess.PIPE) as test:
        test.stdout.readline()
        family = psutil.Process(test.pid).children(recursive=True)
        test.send_signal(number)
    assert len(family) >= 5
    Chaos.eventually(lambda: not any(map(is_alive, family)))


@pytest.mark.parametrize(
    ("options", "code", "text"),
    [
        ([], 0, "after redis pop; seed="),
        (["--check", "false", "--check-timeout", "0.3"], 1, "BROKEN"),
        (["--kind", "pause"], 2, "is no moment"),
        (["--load", "echo oops; false"], 3, "the load exits with code 1\n  oops"),
    ],
)
def test_the_command_exits_with_the_verdict(options, code, text):
    client = "redis-cli -u $REDIS_URL"
    words = ["--worker", f"{client} -r -1 BLPOP jobs 0", "--load", f"{client} RPUSH jobs $(seq 9)"]
    words += ["--check", f"{client} LLEN jobs | grep -x 0", "--moment", "after redis pop"]
    result = CliRunner().invoke(command, ["worker", "redis", *words, *options])
    assert result.exit_code == code and text in result.output, result.output


def test_eventually_takes_a_function_that_only_asserts():
    results = [True, False]

    def check():
        assert results.pop()

    Chaos.eventually(check)
    assert results == []
