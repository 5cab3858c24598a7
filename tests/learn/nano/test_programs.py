"""Each file as a newcomer runs it: the commands that it prints, garbage, a taken port, and its end."""

import re
import socket
import sys
from contextlib import ExitStack, suppress
from functools import partial
from random import Random

import pytest

from tests.learn.nano.cluster import HOST, command, run
from tests.learn.nano.rules import FOLDER
from tests.waiting import until
from tooling.processes.child import Child, reserved_port

SERVERS = {  # the number of nodes, and what the printed commands must show
    "redis": (2, ["OK", "hello"]),
    "ratelimit": (1, ["429 Too Many", "Retry-After: ", '"item": "a book"']),
    "lb": (4, ["OK from backend", "Internal Server Error"]),
    "dynamo": (5, ["300 Multiple", '["eggs", "milk"]']),
    "rabbit": (1, ["pack order 1"]),
    "raft": (3, ["hello\n", "term "]),
    "kafka": (4, ["3 brokers", "9\n10\n"]),
}
STARTS = [b"", b"*1\r\n$", b"AMQP\0\0\x09\x01", b"\0\0\0\x20\0\0\0\x03", b"PUT / HTTP/1.1\r\nContent-Length: "]


@pytest.mark.parametrize("server", SERVERS)
def test_the_head_names_places_that_exist(server):
    head = (FOLDER / f"nano_{server}.py").read_text().split('"""')[1]
    places = [line.split()[-1] for line in head.partition("full server has it:\n")[2].splitlines()]
    assert places and all((FOLDER.parents[1] / place).exists() for place in places)


@pytest.mark.processes
@pytest.mark.parametrize("server", SERVERS)
def test_the_printed_commands_work_after_garbage_and_a_second_start(server, tmp_path):
    (size, expected), random = SERVERS[server], Random(1)
    with ExitStack() as stack:
        ports = [reserved_port(stack) for _ in range(size)]
        words = command(server, "--dir", tmp_path, "--peers" if size > 1 else "--port", *ports)
        (program := Child(server, words, tmp_path / "log")).start()
        stack.callback(program.stop)
        program.wait_ready(lambda: (log := program.log.read_text()).count("] ready") == size and "Then " in log, 60)
        for port, start in ((port, start) for port in ports[:2] for start in STARTS * 3):
            with socket.create_connection((HOST, port)) as connection, suppress(OSError):
                connection.sendall(start + random.randbytes(random.choice([40, 70_000])) + b"\r\n\r\n")
        second = run(*words, "--port", ports[0])
        assert (second.returncode, second.stderr.count("\n"), "in use" in second.stderr) == (1, 1, True)

        lines = [
            line for line in re.findall(r"(?m)^    (.*)", program.log.read_text()) if not re.search("slow|leaky", line)
        ]
        if server == "raft":
            until(lambda: program.log.read_text().count("] follows") >= 2)
        if server == "redis":  # replication is asynchronous, and a person types more slowly than a script
            run("sh", "-c", lines[0])
            until(lambda: "hello" in run("sh", "-c", lines[1]).stdout)
        type_them = partial(run, sys.executable if server == "rabbit" else "sh", "-c", "\n".join(lines))
        shown = type_them()
        if server == "dynamo" and expected[-1] not in shown.stdout:  # a call has timed out, so the read may be stale
            shown = until(lambda: expected[-1] in (again := type_them()).stdout and again)
        assert [text for text in expected if text not in shown.stdout] == [], shown
        assert program.running and "Traceback" not in program.log.read_text()
        program.stop()
        for port in ports:
            until(lambda port=port: stack.enter_context(socket.socket()).connect_ex((HOST, port)))


@pytest.mark.processes
def test_the_commands_that_redis_prints_follow_the_roles_of_the_last_run(tmp_path):
    with ExitStack() as stack:
        first, second = ports = [reserved_port(stack) for _ in range(2)]
        for port, master in (first, second), (second, "null"):
            (tmp_path / f"redis-{port}").mkdir()
            (tmp_path / f"redis-{port}/master.json").write_text(str(master))
        (program := Child("redis", command("redis", "--dir", tmp_path, "--peers", *ports), tmp_path / "log")).start()
        stack.callback(program.stop)
        program.wait_ready(lambda: "afresh" in program.log.read_text(), 60)
        assert f"-p {second} set greeting" in program.log.read_text()
