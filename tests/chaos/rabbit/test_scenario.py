"""RabbitMQ's scenario against a real process of ours: it passes a correct server, and reports a faulty one."""

from dataclasses import replace

import pytest

from chaos.frame import report_lines
from chaos.rabbit.real import CHAOS_TESTS, SHORT
from chaos.real import RealServer, run, run_in
from chaos.violations import story_of

KILL9 = CHAOS_TESTS["rabbit-kill9"]


@pytest.mark.processes
def test_two_kills_take_nothing_that_was_confirmed():
    report = run(KILL9, rounds=2)
    assert (report.violations, report.restarts) == ([], 2)
    assert report.confirmed > 0
    assert report.delivered > 0
    assert "faults                  2 kill; 2 restarts" in report_lines(report)


@pytest.mark.processes
def test_a_server_that_ended_by_itself_is_a_violation(monkeypatch):
    """The server is stopped from outside, between two faults."""

    async def found_dead(server):
        server.child.kill()
        server._still_there()

    monkeypatch.setattr(RealServer, "kill", found_dead)
    report = run(replace(KILL9, plan=replace(KILL9.plan, load_s=(0.0, 0.1))), rounds=1)
    assert ["the server ended by itself" in text for text in report.violations] == [True]


@pytest.mark.processes
def test_a_loss_that_needs_no_fault_is_found_before_the_first_one(tmp_path):
    report = run_in(tmp_path, SHORT, seed=1, note=print, bug="dead-letter-keeps-ttl")
    title, _, found = story_of(report.violations, report.faults_by_round)
    assert (report.faults, title) == ({}, "A confirmed message is lost.")
    assert "should have become a dead letter in 'dead' and 'archive'" in found
