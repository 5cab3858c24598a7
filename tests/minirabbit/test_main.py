"""The program: how it starts and ends, and what it leaves when it is killed."""

import logging
import socket
from random import SystemRandom

import pika
import pytest

from mini_infra.testing import Rabbit
from minirabbit.main import build
from minirabbit.settings.option_kinds import INFINITY
from minirabbit.wire.methods import ConfirmSelect, ConnectionBlocked
from serving.program import Process
from tests.minirabbit.brokers import make_settings
from tests.minirabbit.live_server import live_server
from tooling.processes.child import Child, ChildError, free_port, our_program
from tooling.processes.rabbit import mini_rabbit, rabbit_answers


def channel_to(port):
    parameters = pika.ConnectionParameters("127.0.0.1", port, blocked_connection_timeout=20)
    return pika.BlockingConnection(parameters).channel()


@pytest.mark.processes
def test_confirmed_messages_survive_a_kill_and_say_that_they_may_come_twice():
    with mini_rabbit() as peer:
        channel = channel_to(peer.port)
        channel.queue_declare("jobs", durable=True)
        channel.confirm_delivery()
        for number in range(100):
            channel.basic_publish("", "jobs", b"%d" % number, pika.BasicProperties(delivery_mode=2))
        peer.child.kill()
        peer.child.start()
        peer.child.wait_ready(lambda: rabbit_answers(peer.port))
        channel = channel_to(peer.port)
        got = [channel.basic_get("jobs") for _ in range(101)]
        assert [body for _, _, body in got] == [b"%d" % number for number in range(100)] + [None]
        assert {method.redelivered for method, _, _ in got[:-1]} == {True}
        channel.connection.close()


@pytest.mark.processes
def test_rabbitmqs_variables_replace_the_user_guest(tmp_path):
    port = free_port()
    words = ("--port", str(port), "--management-port", "none", "--dir", "")
    variables = {"RABBITMQ_DEFAULT_USER": "ann", "RABBITMQ_DEFAULT_PASS": "s3", "RABBITMQ_ERLANG_COOKIE": "crumbs"}
    command = ["env", *map("=".join, variables.items()), *our_program("cli.main", "rabbit", "start", *words)]
    child = Child("rabbit", command, tmp_path / "log")
    child.start()
    try:
        child.wait_ready(lambda: rabbit_answers(port))
        pika.BlockingConnection(pika.URLParameters(f"amqp://ann:s3@127.0.0.1:{port}")).close()
        with pytest.raises(pika.exceptions.ProbableAuthenticationError):
            channel_to(port)
    finally:
        child.stop()
    log = child.last_lines()
    assert "Without effect here: environment.RABBITMQ_ERLANG_COOKIE" in log and "crumbs" not in log


async def test_names_and_salts_come_from_the_random_source_of_the_system():
    """A client that has seen enough output of a Mersenne Twister can compute all that follows."""
    settings = make_settings(dir="")
    assert isinstance(build(Process(settings)).broker.random, SystemRandom)


async def test_a_memory_watermark_of_0_blocks_the_first_publish():
    settings = make_settings(dir="", vm_memory_high_watermark_relative=0.0)
    async with live_server(alarms=build(Process(settings)).broker.alarms) as live:
        publisher = await live.client()
        await publisher.call(ConfirmSelect())
        publisher.publish("nowhere")
        assert await publisher.next() == ConnectionBlocked("low on memory")


def run(tmp_path, *words):
    """Exit code and last words of a server that does not start."""
    child = Child("rabbit", our_program("cli.main", "rabbit", "start", *words), tmp_path / "log")
    child.start()
    try:
        with pytest.raises(ChildError):
            child.wait_ready(lambda: False)
    finally:
        child.stop()
    return child.exit_code, child.last_lines().splitlines()[-1]


@pytest.mark.processes
def test_a_taken_port_ends_with_exit_code_2(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        for option, other, purpose in (
            ("--port", "--management-port", ""),
            ("--management-port", "--port", " (management)"),
        ):
            code, said = run(tmp_path, "--dir", "", option, port, other, "0")
            assert (code, said.partition("error   ")[2].partition(".  If")[0]) == (
                2,
                f"minirabbit: 127.0.0.1:{port}{purpose} is taken: another process listens there",
            )


@pytest.mark.processes
@pytest.mark.parametrize(
    ("words", "last"),
    [
        (["--dir", "/dev/null/x"], "cannot use the folder '/dev/null/x'"),
        (["--definitions", "missing.json"], "cannot read 'missing.json': No such file or directory"),
        (["--prot", "5"], "there is no setting with that name"),
    ],
)
def test_a_failed_start_says_why(tmp_path, words, last):
    code, said = run(tmp_path, "--port", "0", "--management-port", "none", *words)
    assert code == 1
    assert last in said


@pytest.mark.processes
def test_sigterm_causes_a_graceful_shutdown(tmp_path):
    port = free_port()
    words = ("--port", str(port), "--management-port", "none", "--dir", str(tmp_path / "data"))
    child = Child("rabbit", our_program("cli.main", "rabbit", "start", *words), tmp_path / "log")
    child.start()
    child.wait_ready(lambda: rabbit_answers(port))
    assert child.stop() == 0
    assert child.last_lines().splitlines()[-1].endswith("minirabbit: Stopped")


@pytest.mark.processes
def test_a_log_file_beside_the_console_is_named_as_without_effect(tmp_path):
    with Rabbit({"log.console": "true", "log.file": tmp_path / "rabbit.log"}) as rabbit:
        assert "log.file has no effect" in rabbit.log


@pytest.mark.parametrize(
    ("given", "limit", "logged"),
    [
        (INFINITY, 960, [(logging.INFO, "connection_max is 960, because the limit of open files is 1024")]),
        (960, 960, []),
        (
            961,
            961,
            [(logging.WARNING, "connection_max = 961 leaves fewer than 64 of the 1024 open files for the data")],
        ),
    ],
)
async def test_only_an_unlimited_connection_max_is_lowered(monkeypatch, caplog, given, limit, logged):
    monkeypatch.setattr("minirabbit.main.allow_many_files", lambda: 1024)
    caplog.set_level(logging.INFO)
    settings = make_settings(dir="", connection_max=given)
    build(Process(settings))
    lines = [(level, text.partition(", so ")[0]) for _, level, text in caplog.record_tuples]
    assert (settings.connection_max, lines) == (limit, logged)
