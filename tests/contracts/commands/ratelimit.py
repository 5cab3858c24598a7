"""The rows of `mini ratelimit`.  httpx reads the truth from the limiter, and redis-py from its store."""

import json

import httpx
import redis

from tests.contracts.commands.rows import Condition, Rows
from tests.waiting import until

SERVERS = ("ratelimit", "redis")
ROWS = Rows()
EXEMPT = {"start": "It is the limiter, and no client.", **dict.fromkeys(("plot", "example"), "It asks no server.")}

HTTP = httpx.Client(timeout=30, trust_env=False, verify=False, headers={"Connection": "close"})


def url(lab):
    return lab.nodes()["ratelimit"]["url"]


def counters(lab, ip):
    with redis.Redis(host="127.0.0.1", port=lab.port("redis")) as client:
        return client.keys(f"*{ip}*")


@ROWS.add("check status", Condition.KILLED_BEFORE, in_ci=True)
def a_limiter_without_its_store_reports_no_count(lab):
    lab.do("kill", "redis")
    check = lab.run("ratelimit check --ip 192.0.2.1 --times 2")
    assert (check.exit_code, check.stdout.count("200"), "left" in check.stdout) == (0, 2, False), check
    assert check.stderr.count("Missing: ") == 1
    answer = json.loads(lab("ratelimit check --ip 192.0.2.1 --json"))
    assert answer["without_store"] and {"allowed", "rule", "remaining", "reset_ms", "limits"} < set(answer)
    assert "did not answer" in lab("ratelimit status")
    lab.do("start", "redis")
    assert counters(lab, "192.0.2.1") == []


@ROWS.add("check", Condition.KILLED_BEFORE)
def a_denial_and_a_missing_limiter_share_their_exit_code_but_not_their_words(lab):
    lab.do("kill", "redis")
    denied = lab.run("ratelimit check --ip 192.0.2.2 --method POST --path /login")
    assert (denied.exit_code, denied.stdout[:3], "Error" in denied.stderr) == (1, "503", False), denied
    lab.do("kill", "ratelimit")
    missing = lab.run(f"ratelimit check --ip 192.0.2.2 --url {url(lab)}")
    assert (missing.exit_code, missing.stdout, missing.says_unknown) == (1, "", False), missing
    assert "neither allowed nor denied" in missing.stderr


@ROWS.add("check", Condition.PAUSED)
def a_check_that_times_out_is_unknown_and_decided_later(lab):
    allowed = HTTP.get(f"{url(lab)}/status").json()["allowed"]
    lab.do("pause", "ratelimit")
    check = lab.run(f"ratelimit check --ip 192.0.2.3 --url {url(lab)}")
    assert (check.exit_code, check.says_unknown, check.stderr.count("Waiting: ")) == (1, True, 1), check
    lab.do("resume", "ratelimit")
    until(lambda: HTTP.get(f"{url(lab)}/status").json()["allowed"] > allowed)


@ROWS.add("status", Condition.CTRL_C)
def status_explains_its_wait_for_a_paused_limiter(lab):
    lab.do("pause", "ratelimit")
    status = lab.start(f"ratelimit status --url {url(lab)}")
    status.until_it_explains_its_wait()
    assert (status.interrupt().exit_code, status.says_unknown) == (1, False), status


@ROWS.add("watch", Condition.KILLED_DURING, in_ci=True)
def watch_outlasts_the_limiter(lab):
    watch = lab.start("ratelimit watch --every 0.1")
    watch.until(lambda: "rules" in watch.stdout)
    lab.do("kill", "ratelimit")
    watch.until(lambda: "no limiter answers" in watch.stdout)
    lab.do("start", "ratelimit")
    watch.until(lambda: "rules" in watch.stdout.rpartition("no limiter answers")[2])
    assert watch.interrupt().exit_code == 0


@ROWS.add("watch", Condition.PAUSED)
def watch_keeps_a_failure_out_of_its_json(lab):
    watch = lab.start("ratelimit watch --every 0.1 --json")
    watch.until(lambda: watch.stdout)
    lab.do("pause", "ratelimit")
    watch.until(lambda: "Error: " in watch.stderr)
    assert watch.interrupt().exit_code == 0
    assert all(isinstance(json.loads(line), list) for line in watch.stdout.splitlines())


@ROWS.add("check status watch", Condition.FULL_OUTPUT)
def a_full_output_is_one_error(lab):
    for line in ("check --ip 192.0.2.4", "status", "watch"):
        command = lab.into_full_output(f"ratelimit {line}")
        assert (command.exit_code, command.stderr.count("Error: ")) == (1, 1), command


@ROWS.add("check", Condition.CLOSED_OUTPUT)
def a_closed_output_ends_the_checks(lab):
    allowed = HTTP.get(f"{url(lab)}/status").json()["allowed"]
    check = lab.into_closed_output("ratelimit check --ip 192.0.2.5 --times 5")
    assert (check.exit_code, check.stderr) == (1, ""), check
    assert HTTP.get(f"{url(lab)}/status").json()["allowed"] == allowed + 1
