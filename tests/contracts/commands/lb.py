"""The rows of `mini lb`.  httpx reads the truth from the admin port, and redis-py from the registry."""

import socket
from contextlib import contextmanager

import httpx
import redis

from tests.contracts.commands.rows import Condition, Rows
from tests.waiting import until

SERVERS = ("lb", "demo", "redis")
ROWS = Rows()
EXEMPT = {
    "start": "It is the balancer, and no client.",
    "demo": "It runs backends, and is no client.",
    **dict.fromkeys(("check", "example", "settings"), "It asks no server."),
}

HTTP = httpx.Client(timeout=30, trust_env=False, verify=False, headers={"Connection": "close"})


def status(lab):
    return HTTP.get(f"http://127.0.0.1:{lab.port('lb', 'admin')}/api/status").json()


def backend(lab, name):
    address = lab.nodes()[name]["address"]
    return next(each for each in status(lab)["pools"][0]["backends"] if each["address"] == address)


def admin(lab):
    """Return the flag that reaches the balancer even while the lab knows that it is down."""
    return f"--admin {lab.port('lb', 'admin')}"


@ROWS.add("reload", Condition.CTRL_C, in_ci=True)
def a_reload_of_a_paused_balancer_is_unknown_and_takes_effect_later(lab):
    reloads = status(lab)["reloads"].get("done", 0)
    lab.do("pause", "lb")
    reload = lab.start(f"lb reload {admin(lab)}")
    reload.until_it_explains_its_wait()
    assert (reload.interrupt().exit_code, reload.says_unknown) == (1, True), reload
    lab.do("resume", "lb")
    until(lambda: status(lab)["reloads"].get("done", 0) > reloads)


@ROWS.add("reload purge failover failback status enable disable", Condition.KILLED_DURING)
def only_a_change_that_was_sent_is_unknown(lab):
    lab.do("pause", "lb")
    port = lab.port("demo-1")
    # The commands for a backend first read which pools have it.
    is_sent = dict.fromkeys(("reload", "purge /", "failover demo", "failback demo"), True)
    is_sent |= dict.fromkeys(("status", f"enable {port}", f"disable {port}"), False)
    commands = {line: lab.start(f"lb {line} {admin(lab)}") for line in is_sent}
    for command in commands.values():
        command.until_it_explains_its_wait()
    lab.do("kill", "lb")
    for line, command in commands.items():
        assert (command.end().exit_code, command.says_unknown) == (1, is_sent[line]), command
        assert "--admin" not in command.stderr


@ROWS.add("reload purge", Condition.KILLED_BEFORE)
def a_change_that_reaches_no_balancer_is_not_unknown(lab):
    lab.do("kill", "lb")
    for line in ("reload", "purge /"):
        change = lab.run(f"lb {line} {admin(lab)}")
        assert (change.exit_code, change.says_unknown) == (1, False), change


@ROWS.add("reload status", Condition.KILLED_BEFORE, in_ci=True)
def status_tells_of_a_refused_file_beside_a_dead_backend(lab):
    lab.do("kill", "demo-2")
    until(lambda: backend(lab, "demo-2")["state"] == "down")
    file = lab.folder / "data/lb/lb.toml"
    valid = file.read_text()
    file.write_text(f"{valid}\nbad line\n")
    reload = lab.run("lb reload")
    file.write_text(valid)
    assert (reload.exit_code, reload.says_unknown) == (1, False), reload
    shown = lab.run("lb status")
    assert (shown.exit_code, "down" in shown.stdout) == (0, True), shown
    assert status(lab)["reload_error"] in shown.stderr
    lab("lb reload")


@contextmanager
def waiting_drain(lab):
    """Yield a `mini lb drain --wait` of demo-1, which has a request whose body never comes."""
    lab.do("restart", "lb")  # this ends an earlier drain
    until(lambda: backend(lab, "demo-1")["state"] == "up")
    clients = []

    def send_one_more():
        clients.append(socket.create_connection(("127.0.0.1", lab.port("lb"))))
        clients[-1].sendall(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1000000\r\n\r\n" + bytes(100_000))
        return backend(lab, "demo-1")["active"]

    try:
        until(send_one_more)
        drain = lab.start(f"lb drain --wait {lab.port('demo-1')}")
        drain.until(lambda: "still active" in drain.stderr)
        yield drain
    finally:
        for client in clients:
            client.close()


@ROWS.add("drain", Condition.CTRL_C)
def a_drain_stays_after_ctrl_c_and_says_so(lab):
    with waiting_drain(lab) as drain:
        assert (drain.interrupt().exit_code, "stays in effect" in drain.stderr) == (1, True), drain
        assert backend(lab, "demo-1")["mode"] == "draining"


@ROWS.add("drain", Condition.KILLED_DURING)
def a_drain_whose_balancer_is_killed_fails_and_says_what_was_done(lab):
    with waiting_drain(lab) as drain:
        lab.do("kill", "lb")
        assert (drain.end().exit_code, "has carried out" in drain.stderr, drain.stdout) == (1, True, ""), drain


@contextmanager
def registered(lab, pool):
    """Yield a `mini lb register` whose entry is in Redis, and a function that reads all entries of its pool."""
    with redis.Redis(port=lab.port("redis"), host="127.0.0.1") as client:

        def entries():
            return [client.hgetall(key) for key in client.keys(f"*{pool}*")]

        register = lab.start(f"lb register {pool} 9000 --lease 3s --registry redis://127.0.0.1:{lab.port('redis')}")
        register.until(lambda: "is listed" in register.stderr)
        yield register, entries


@ROWS.add("register", Condition.KILLED_DURING)
def register_reports_the_death_of_its_registry_and_outlasts_it(lab):
    with registered(lab, "killed") as (register, entries):
        lab.do("kill", "redis")
        register.until(lambda: "cannot be used" in register.stderr)
        lab.do("start", "redis")
        register.until(lambda: register.stderr.splitlines()[-1].count("is listed"))
        assert entries()
        assert register.interrupt().exit_code == 0


@ROWS.add("register", Condition.PAUSED)
def register_says_after_ctrl_c_that_a_paused_registry_keeps_its_entry(lab):
    with registered(lab, "paused") as (register, entries):
        lab.do("pause", "redis")
        register.until(lambda: "cannot be used" in register.stderr)
        assert (register.interrupt().exit_code, "stays listed" in register.stderr) == (0, True), register
        lab.do("resume", "redis")
        assert entries()


@ROWS.add("status", Condition.FULL_OUTPUT)
def a_full_output_is_one_error(lab):
    shown = lab.into_full_output("lb status")
    assert (shown.exit_code, shown.stderr.count("Error: ")) == (1, 1), shown


@ROWS.add("disable enable", Condition.CLOSED_OUTPUT)
def a_closed_output_does_not_stop_a_change(lab):
    for word, mode in (("disable", "disabled"), ("enable", "enabled")):
        change = lab.into_closed_output(f"lb {word} {lab.port('demo-3')}")
        assert (change.exit_code, change.stderr, backend(lab, "demo-3")["mode"]) == (1, "", mode), change
