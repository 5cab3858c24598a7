"""The judge on mini's fixtures.  Copy this for an application of your own."""

from contextlib import contextmanager

import pika
import pytest
from fastapi.testclient import TestClient

from examples.judge.judge import broker, web, worker
from tests.waiting import until

pytestmark = pytest.mark.processes


@contextmanager
def running(app):
    with TestClient(app) as client:
        until(lambda: client.get("/health").is_success)
        yield client


@pytest.fixture
def browser(rabbit_url, tmp_path, monkeypatch):
    monkeypatch.setattr(worker, "JUDGING_SECONDS", 0)
    monkeypatch.setitem(broker.QUEUES["retries"][2], "x-message-ttl", 50)
    with running(web.create_app([rabbit_url], tmp_path)) as client:
        yield client


def submit(browser, puzzle, answer):
    return browser.post("/submissions", json={"user": "guest", "puzzle": puzzle, "answer": answer})


def test_submissions_wait_for_a_worker_and_only_right_answers_score(browser, rabbit_url):
    ids = [submit(browser, *each).json()["id"] for each in (("prime", "97"), ("prime", " 97"), ("anagram", "enlist"))]
    until(lambda: browser.get("/state").json()["waiting"]["submissions"] == 3)
    assert browser.get("/state").json()["totals"] == {"submitted": 3, "judged": 0}
    with running(worker.create_app([rabbit_url])):
        verdicts = [until(lambda id=id: browser.get(f"/verdicts/{id}").json()) for id in ids]
        assert [verdict["outcome"] for (verdict,) in verdicts] == ["accepted", "accepted", "wrong"]
        assert until(lambda: browser.get("/state").json()["scores"]) == [{"user": "guest", "solved": 1}]
        assert browser.get("/state").json()["totals"] == {"submitted": 3, "judged": 3}


def test_a_check_that_keeps_failing_and_garbage_end_in_the_dead_letter_queue(browser, rabbit_url):
    submit(browser, "broken", "2")
    with pika.BlockingConnection(pika.URLParameters(rabbit_url)) as connection:
        connection.channel().basic_publish("work", "new", b"\xff")
    with running(worker.create_app([rabbit_url])):
        until(lambda: browser.get("/state").json()["waiting"]["dead"] == 2)
        notices = until(lambda: len(found := browser.get("/state").json()["notices"]) == 4 and found)
    assert sum("has failed" in each for each in notices) == 2


def test_nothing_is_accepted_while_the_broker_is_down(browser, mini_rabbit):
    assert submit(browser, "no such puzzle", "1").status_code == 404
    mini_rabbit.kill()
    assert submit(browser, "prime", "97").status_code == 503
    mini_rabbit.restart()
    until(lambda: submit(browser, "prime", "97").status_code == 202)
