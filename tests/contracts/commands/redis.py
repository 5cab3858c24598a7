"""The rows of `mini redis`, and of `mini env` beside it.  redis-py reads the truth."""

import json
import re

import redis

from tests.contracts.commands.rows import Condition, Rows
from tests.waiting import until

SERVERS = ("redis-ha",)
DATA_NODES = ("ha-1", "ha-2", "ha-3")
SENTINELS = ("sentinel-1", "sentinel-2", "sentinel-3")
ROWS = Rows()
EXEMPT = dict.fromkeys(("start", "sentinel"), "It is a server, and no client.")


def info(lab, node):
    with redis.Redis(host="127.0.0.1", port=lab.port(node)) as client:
        return client.info()


def settled(lab):
    """Wait until all nodes agree on one master, and return its name and those of its replicas."""

    def agreed():
        states = {node: info(lab, node) for node in DATA_NODES}
        replicas = [node for node, state in states.items() if state.get("master_link_status") == "up"]
        if len(replicas) != 2:
            return None
        (master,) = set(DATA_NODES) - set(replicas)
        expected = {"status": "ok", "address": lab.nodes()[master]["address"], "sentinels": 3}
        is_known = all(expected.items() <= info(lab, node)["master0"].items() for node in SENTINELS)
        return (master, replicas) if is_known and states[master]["connected_slaves"] == 2 else None

    return until(agreed)


def status(lab, name):
    return json.loads(lab(f"redis status --json --address {name}"))


def redis_url(lab):
    return re.search(r"REDIS_URL=(.*)", lab("env"))[1]


@ROWS.add("status", Condition.KILLED_BEFORE, in_ci=True)
def a_replica_and_a_sentinel_show_that_their_master_is_dead(lab):
    master, (replica, _) = settled(lab)
    address = lab.nodes()[master]["address"]
    lab.do("kill", f"sentinel-2 sentinel-3 {master}")  # one sentinel alone begins no failover
    until(lambda: info(lab, replica)["master_link_status"] == "down")
    until(lambda: info(lab, "sentinel-1")["master0"]["status"] == "sdown")
    assert {"master": address, "master_link": "down"}.items() < status(lab, replica).items()
    sentinel = status(lab, "sentinel-1")
    assert (sentinel["keys"], sentinel["masters"][0]["status"]) == (None, "sdown")
    assert re.search(rf"mymaster +sdown +{address}", lab("redis status --address sentinel-1"))
    variables = lab.run("env")
    assert (variables.exit_code, "Missing: " in variables.stderr) == (0, True), variables
    lab.do("start", master)


@ROWS.add("status", Condition.KILLED_BEFORE, in_ci=True)
def env_names_the_new_master_after_a_failover(lab):
    master, replicas = settled(lab)
    urls = [lab.nodes()[node]["url"] for node in replicas]
    lab.do("kill", master)
    until(lambda: all(f"redis://{info(lab, node)['master0']['address']}" in urls for node in SENTINELS))
    assert lab("redis status --address redis-ha")
    lab.do("start", master)  # it calls itself master, until a sentinel corrects it
    url = redis_url(lab)
    assert url in urls
    with redis.Redis.from_url(url) as client:
        assert client.set("a", "b")


@ROWS.add("status", Condition.KILLED_BEFORE)
def an_address_that_the_lab_lists_is_never_taken_for_a_host(lab):
    lab.do("kill", "sentinel-3")
    assert "start sentinel-3" in lab.run("redis status --address sentinel-3").stderr
    for group in ("kafka", "rabbit", "kv", "lb", "ratelimit"):
        refused = lab.run(f"{group} status --address ha-2")
        assert (refused.exit_code, "cannot talk to ha-2" in refused.stderr) == (1, True), refused
    assert status(lab, f"localhost:{lab.port('sentinel-1')}")["role"] == "sentinel"


def status_of_a_paused_sentinel(lab):
    lab.do("pause", "sentinel-3")
    command = lab.start(f"redis status --port {lab.port('sentinel-3')}")
    command.until_it_explains_its_wait()
    return command


@ROWS.add("status", Condition.PAUSED)
def status_explains_its_wait_and_ends_when_the_server_resumes(lab):
    command = status_of_a_paused_sentinel(lab)
    lab.do("resume", "sentinel-3")
    assert (command.end().exit_code, "mymaster" in command.stdout) == (0, True), command


@ROWS.add("status", Condition.KILLED_DURING)
def status_fails_without_figures_if_the_server_is_killed(lab):
    command = status_of_a_paused_sentinel(lab)
    lab.do("kill", "sentinel-3")
    assert (command.end().exit_code, command.stdout, "no answer" in command.stderr) == (1, "", True), command


@ROWS.add("status", Condition.CTRL_C)
def one_ctrl_c_ends_the_wait(lab):
    assert status_of_a_paused_sentinel(lab).interrupt().exit_code == 1


@ROWS.add("status", Condition.FULL_OUTPUT)
def a_full_output_is_one_error(lab):
    command = lab.into_full_output("redis status --address ha-2")
    assert (command.exit_code, command.stderr.count("Error: ")) == (1, 1), command


@ROWS.add("status", Condition.CLOSED_OUTPUT)
def a_closed_output_ends_the_command_quietly(lab):
    command = lab.into_closed_output("redis status --address ha-2")
    assert (command.exit_code, command.stderr) == (1, ""), command
