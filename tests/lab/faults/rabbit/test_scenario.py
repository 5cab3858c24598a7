"""RabbitMQ's scenario against a real process of ours: it passes a correct server, and reports a faulty one."""

from dataclasses import replace

from click.testing import CliRunner

from cli.main import main
from lab.faults.rabbit import real as rabbit_chaos
from lab.faults.rabbit.real import DRILLS, RealServer, report_lines

KILL9 = DRILLS["rabbit-kill9"]


def test_the_drills_are_listed():
    output = CliRunner().invoke(main, ["chaos", "list"]).output
    assert [name for name in DRILLS if f"{name} " not in output] == []


def test_two_kills_take_nothing_that_was_confirmed():
    report = rabbit_chaos.run(KILL9, rounds=2)
    assert (report.violations, report.restarts) == ([], 2)
    assert report.confirmed > 0
    assert report.delivered > 0
    assert "faults                  2 kill; 2 restarts" in report_lines(report)


def test_a_server_that_ended_by_itself_is_a_violation(monkeypatch):
    """The server is stopped from outside, between two faults."""

    async def found_dead(server):
        server.child.kill()
        server._still_there()

    monkeypatch.setattr(RealServer, "kill", found_dead)
    report = rabbit_chaos.run(replace(KILL9, plan=replace(KILL9.plan, load_s=(0.0, 0.1))), rounds=1)
    assert ["the server ended by itself" in text for text in report.violations] == [True]
