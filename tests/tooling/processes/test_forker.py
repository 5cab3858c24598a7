"""A forked child behaves as one that was started as a new program."""

import signal

import pytest

from tests.waiting import until
from tooling.processes.child import free_port, our_program
from tooling.processes.forker import ForkedChild, forking
from tooling.processes.lb import accepts


@pytest.mark.processes
def test_a_fork_has_its_log_and_exit_code_and_ends_with_the_forker(tmp_path):
    port = free_port()
    with forking() as forker:
        demo, wrong = (ForkedChild(name, tmp_path / name, forker, ["no.such.module"]) for name in ("demo", "wrong"))
        demo.command, wrong.command = (our_program("cli.main", "lb", "demo", word) for word in (str(port), "x"))
        demo.start()
        wrong.start()
        demo.wait_ready(lambda: accepts(port))
        until(lambda: not wrong.running)
        assert wrong.exit_code == 2 and "'x' is not a valid integer" in wrong.last_lines()
    until(lambda: not accepts(port) and not demo.running)
    assert demo.exit_code == -signal.SIGKILL
