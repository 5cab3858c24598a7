"""The rows of `mini kv`.  httpx reads the truth from the nodes."""

import json
import re
from uuid import uuid4

import httpx

from tests.contracts.commands.rows import Condition, Rows
from tests.waiting import until

SERVERS = ("kv",)
PROJECT = "[kv]\nnodes = 4\n"
NODES = ["kv-1", "kv-2", "kv-3", "kv-4"]
ROWS = Rows()
EXEMPT = {"start": "It is a node, and no client.", "cluster": "It runs nodes, and is no client."}

HTTP = httpx.Client(timeout=30, trust_env=False, verify=False, headers={"Connection": "close"})
TEXT = {"Content-Type": "text/plain"}
READS = ("get b k", "keys b", "props b", "ring", "ring b k", "members", "status", "inspect b k", "stats")


def ask(lab, node, path, method="GET", **request):
    return HTTP.request(method, f"http://127.0.0.1:{lab.port(node)}{path}", **request)


def write(lab, node, key, value):
    ask(lab, node, f"/buckets/b/keys/{key}?w=all", "PUT", content=value, headers=TEXT).raise_for_status()


def stats(lab, node):
    return ask(lab, node, "/stats").json()


def settle(lab):
    """Wait until all nodes are up in one stable ring, and write the key that READS name."""

    def is_whole(state):
        return state["ring_stable"] and state["up"] == NODES and not state["refilling"]

    until(lambda: all(is_whole(stats(lab, node)) for node in NODES))
    write(lab, "kv-1", "k", "v")


def new_key(lab):
    """Return a key that nobody has written, and its three owners."""
    key = uuid4().hex
    return key, ask(lab, "kv-1", f"/buckets/b/keys/{key}/copy").json()["owners"]


def own_copy(lab, node, key):
    return ask(lab, node, f"/buckets/b/keys/{key}?local=true").text


# Changes


def stored_put(lab):
    """Return a put that two owners have stored while it waits for the paused third, and the node that it has asked."""
    settle(lab)
    key, (coordinator, second, third) = new_key(lab)
    put = lab.start(f"kv put b {key} - --pw 3 --node {coordinator}")
    # No pipe holds this value, so the command has started when it is typed.  It then sends before `third` is declared dead.
    value = "x" * 200_000
    put.type(value)
    lab.do("pause", third)
    put.process.stdin.close()
    put.until(lambda: own_copy(lab, second, key) == value)
    return put, coordinator


@ROWS.add("put", Condition.KILLED_DURING, in_ci=True)
def a_stored_put_whose_node_is_killed_is_unknown(lab):
    put, coordinator = stored_put(lab)
    lab.do("kill", coordinator)
    assert (put.end().exit_code, put.says_unknown) == (1, True), put


@ROWS.add("put", Condition.PAUSED)
def a_stored_put_that_misses_its_quorum_is_unknown(lab):
    put, _ = stored_put(lab)
    assert (put.end().exit_code, put.says_unknown) == (1, True), put


@ROWS.add("put del props", Condition.KILLED_BEFORE, in_ci=True)
def a_change_that_reaches_no_node_is_not_unknown(lab):
    settle(lab)
    lab.do("kill", "kv-4")
    for line in ("put b k other", "del b k", "props b r=1"):
        change = lab.run(f"kv {line} --node {lab.port('kv-4')}")
        assert (change.exit_code, change.says_unknown) == (1, False), change
    assert ask(lab, "kv-1", "/buckets/b/keys/k").text == "v"


@ROWS.add("put del remove", Condition.KILLED_BEFORE)
def a_refusal_stays_a_refusal(lab):
    settle(lab)
    key, (coordinator, _, third) = new_key(lab)
    write(lab, coordinator, key, "kept")
    lab.do("kill", " ".join(set(NODES) - {coordinator, third}))
    # Both owners must know of the deaths, because one that refuses a write passes it to the other.
    for owner in (coordinator, third):
        until(lambda owner=owner: len(stats(lab, owner)["up"]) == 2)
        # Gossip reaches the routes only at the next tick.  A read that fails tells them at once who is down.
        assert ask(lab, owner, f"/buckets/b/keys/{key}?pr=3").status_code == 503
    # The delete fails in the read that comes before it.
    for line in (f"put b {key} other --pw 3", f"del b {key} --r 3", f"remove {third}"):
        change = lab.run(f"kv {line} --node {coordinator}")
        assert (change.exit_code, change.says_unknown) == (1, False), change
    assert own_copy(lab, coordinator, key) == "kept"


@ROWS.add("put del props", Condition.CTRL_C)
def changes_for_a_paused_node_explain_their_wait_and_are_unknown_after_ctrl_c(lab):
    settle(lab)
    key, _ = new_key(lab)
    lab.do("pause", "kv-1")
    lines = (f"put b {key} late", "del b k", f"props {key} allow_mult=true")
    for change in [lab.start(f"kv {line} --node {lab.port('kv-1')}") for line in lines]:
        change.until_it_explains_its_wait()
        assert (change.interrupt().exit_code, change.says_unknown) == (1, True), change
    lab.do("kill", "kv-1")  # so that the delete cannot surprise a later row


@ROWS.add("put", Condition.PAUSED)
def a_put_that_times_out_is_unknown_and_takes_effect_later(lab):
    settle(lab)
    key, _ = new_key(lab)
    lab.do("pause", "kv-1")
    put = lab.run(f"kv put b {key} late --node {lab.port('kv-1')}")
    assert (put.exit_code, put.says_unknown) == (1, True), put
    lab.do("resume", "kv-1")
    until(lambda: ask(lab, "kv-2", f"/buckets/b/keys/{key}").text == "late")


@ROWS.add("repair remove", Condition.CTRL_C, in_ci=True)
def one_ctrl_c_ends_a_change_that_has_no_deadline(lab):
    settle(lab)
    lab.do("pause", "kv-1")
    for change in [lab.start(f"kv {line} --node {lab.port('kv-1')}") for line in ("repair", "remove kv-9")]:
        change.until_it_explains_its_wait()
        assert (change.interrupt().exit_code, change.says_unknown) == (1, True), change


@ROWS.add("del props repair remove leave", Condition.KILLED_DURING)
def changes_whose_node_is_killed_are_unknown(lab):
    settle(lab)
    lab.do("pause", "kv-4")
    lines = ("del b k", "props b r=1", "repair", "remove kv-9", "leave")
    changes = [lab.start(f"kv {line} --node {lab.port('kv-4')}") for line in lines]
    for change in changes:
        change.until_it_explains_its_wait()
    lab.do("kill", "kv-4")
    for change in changes:
        assert (change.end().exit_code, change.says_unknown, change.stdout) == (1, True, ""), change


@ROWS.add("repair", Condition.KILLED_BEFORE)
def a_node_that_has_compared_with_nobody_reports_no_count(lab):
    settle(lab)
    lab.do("kill", "kv-2 kv-3 kv-4")
    until(lambda: stats(lab, "kv-1")["up"] == ["kv-1"])
    repair = lab.run("kv repair --node kv-1")
    assert (repair.exit_code, "differed" in repair.stdout) == (1, False), repair


# Leaving


def blocked_leave(lab):
    """Return a running `mini kv leave` of kv-4, which cannot end, because kv-2 is dead."""
    settle(lab)
    lab.do("kill", "kv-2")
    leave = lab.start("kv leave --node kv-4")
    leave.until(lambda: "waiting for kv-2" in leave.stderr)
    return leave


def unblock_leave(lab):
    """Start kv-2, and wait until kv-4 has left and stopped.  Its next start makes it join again."""
    lab.do("start", "kv-2")
    until(lambda: lab.nodes()["kv-4"]["state"] == "stopped")
    until(lambda: "kv-4" not in stats(lab, "kv-1")["ring_members"])


@ROWS.add("leave", Condition.KILLED_DURING, in_ci=True)
def a_leave_whose_node_is_killed_fails(lab):
    leave = blocked_leave(lab)
    lab.do("kill", "kv-4")
    leave.end()
    members = stats(lab, "kv-1")["ring_members"]
    lab.do("start", "kv-4")
    unblock_leave(lab)
    assert (leave.exit_code, leave.says_unknown, members) == (1, True, NODES), leave


@ROWS.add("leave", Condition.KILLED_DURING)
def a_leave_whose_node_shuts_down_gracefully_fails_too(lab):
    leave = blocked_leave(lab)
    lab.do("stop", "kv-4")
    leave.end()
    lab.do("start", "kv-4")
    unblock_leave(lab)
    assert (leave.exit_code, leave.says_unknown) == (1, True), leave


@ROWS.add("leave", Condition.KILLED_BEFORE, in_ci=True)
def a_leave_succeeds_when_the_dead_member_returns(lab):
    leave = blocked_leave(lab)
    unblock_leave(lab)
    assert (leave.end().exit_code, leave.stdout.splitlines()[-1]) == (0, "kv-4 has left"), leave


@ROWS.add("leave", Condition.PAUSED)
def a_leave_whose_node_is_paused_explains_its_wait_and_fails(lab):
    leave = blocked_leave(lab)
    lab.do("pause", "kv-4")
    leave.end()
    lab.do("resume", "kv-4")
    unblock_leave(lab)
    assert (leave.exit_code, leave.says_unknown, "Waiting: " in leave.stderr) == (1, True, True), leave


@ROWS.add("leave", Condition.CTRL_C)
def a_leave_goes_on_after_ctrl_c_and_says_so(lab):
    leave = blocked_leave(lab).interrupt()
    unblock_leave(lab)
    assert (leave.exit_code, "goes on" in leave.stderr, "Aborted" in leave.stderr) == (1, True, False), leave


# Views


@ROWS.add("members status", Condition.KILLED_DURING, in_ci=True)
def live_views_show_the_death_of_the_first_node(lab):
    settle(lab)
    members = lab.start("kv members --watch --json")
    status = lab.start("kv status --watch --node kv-1,kv-3")
    for view in (members, status):
        view.until(lambda view=view: "kv-3" in view.stdout)
    lab.do("kill", "kv-1")
    members.until(lambda: '"dead"' in members.stdout)
    status.until(lambda: re.search(r"kv-1 +no answer", status.stdout))
    assert (members.interrupt().exit_code, status.interrupt().exit_code) == (0, 0)
    assert all(json.loads(line)["members"] for line in members.stdout.splitlines())


@ROWS.add("get keys props ring members status inspect stats", Condition.KILLED_BEFORE)
def one_dead_node_hides_no_other(lab):
    settle(lab)
    lab.do("kill", "kv-1")
    for line in READS:
        assert lab(f"kv {line}")
    assert re.search(r"kv-3 +up", lab("kv status --node kv-1,kv-3"))
    counters = lab.run("kv stats --json")
    assert (list(json.loads(counters.stdout)), "kv-1" in counters.stderr) == (NODES[1:], True), counters


@ROWS.add("inspect", Condition.PAUSED)
def a_paused_writer_is_not_called_stopped(lab):
    settle(lab)
    key, (writer, _, _) = new_key(lab)
    write(lab, writer, key, "v")
    lab.do("pause", writer)
    shown = lab(f"kv inspect b {key}")
    assert ("no answer" in shown, "is a dot" in shown, "stopped" in shown) == (True, True, False), shown


@ROWS.add("get keys props ring members", Condition.PAUSED)
def reads_of_a_paused_node_explain_their_wait_and_end_when_it_resumes(lab):
    settle(lab)
    lab.do("pause", "kv-1")
    reads = [lab.start(f"kv {line} --node {lab.port('kv-1')}") for line in ("props b", "ring", "members")]
    interrupted = [lab.start(f"kv {line} --node {lab.port('kv-1')}") for line in ("get b k", "keys b")]
    for read in (*reads, *interrupted):
        read.until_it_explains_its_wait()
    for read in interrupted:
        assert (read.interrupt().exit_code, read.says_unknown) == (1, False), read
    lab.do("resume", "kv-1")
    assert [read.end().exit_code for read in reads] == [0, 0, 0], reads


@ROWS.add("get keys props ring members status inspect stats", Condition.FULL_OUTPUT)
def a_full_output_is_one_error(lab):
    settle(lab)
    for line in (*READS, "members --watch"):
        read = lab.into_full_output(f"kv {line}")
        assert (read.exit_code, read.stderr.count("Error: ")) == (1, 1), read


@ROWS.add("get status", Condition.CLOSED_OUTPUT)
def a_closed_output_ends_a_command_quietly(lab):
    settle(lab)
    for line in ("get b k", "status --watch"):
        read = lab.into_closed_output(f"kv {line}")
        assert (read.exit_code, read.stderr) == (1, ""), read
