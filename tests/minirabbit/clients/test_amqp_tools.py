"""Debian's amqp-tools: librabbitmq, the client library in C, from a shell."""

import subprocess

import pytest

from tooling.processes.redis import tool

DEADLINE_S = 20


@pytest.fixture
def run(port):
    url = f"amqp://guest:guest@127.0.0.1:{port}"  # with a slash at its end it would name a virtual host without a name

    def run(program, *words, **how):
        done = subprocess.run(
            [tool(program), "--url", url, *words], capture_output=True, text=True, timeout=DEADLINE_S, check=True, **how
        )
        return done.stdout

    return run


def test_the_tools_declare_publish_get_consume_and_delete(run, name):
    assert run("amqp-declare-queue", "-q", name, "-d") == f"{name}\n"
    run("amqp-publish", "-r", name, "-p", "-b", "one")
    run("amqp-publish", "-r", name, "-l", input="two\nthree\n")
    assert run("amqp-get", "-q", name) == "one"
    assert run("amqp-consume", "-q", name, "-c", "2", "cat") == "two\nthree\n"
    run("amqp-publish", "-r", name, "-b", "left")
    assert run("amqp-delete-queue", "-q", name) == "1\n"
