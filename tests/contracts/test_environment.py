"""The variables in a developer's shell are meant for the real servers.  Our fixtures and our lab pass them over."""

import sys

import pika
import pytest

from mini_infra.testing import Rabbit
from tests.waiting import until
from tooling.processes.child import Child


@pytest.mark.processes
def test_a_fixture_keeps_its_login(monkeypatch):
    monkeypatch.setenv("RABBITMQ_DEFAULT_USER", "ann")
    with Rabbit() as rabbit, pika.BlockingConnection(pika.URLParameters(rabbit.url)) as connection:
        assert connection.is_open


@pytest.mark.processes
def test_a_child_gets_only_the_server_variables_that_the_lab_sets(monkeypatch, tmp_path):
    monkeypatch.setenv("RABBITMQ_DEFAULT_USER", "ann")
    program = "import os; print([name for name in os.environ if name.startswith('RABBITMQ_')])"
    child = Child("child", [sys.executable, "-c", program], tmp_path / "log", {"RABBITMQ_NODENAME": "lab"})
    child.start()
    until(lambda: not child.running)
    assert (tmp_path / "log").read_text() == "['RABBITMQ_NODENAME']\n"
