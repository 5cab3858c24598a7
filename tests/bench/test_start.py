"""`mini bench start` times a command from its start on an empty folder to its first reply.  The clock here is virtual."""

from contextlib import contextmanager
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from bench import start
from tooling.processes.peer import Peer

START_S = 1
PORT_CHECK_S = 10


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=0)
    monkeypatch.setattr(start, "time", SimpleNamespace(perf_counter=lambda: clock.now))
    return clock


def test_a_peer_is_timed_on_an_empty_folder_and_without_the_check_of_its_port(clock, tmp_path):
    found_files = []

    def start_child():
        found_files.append(list(tmp_path.iterdir()))
        (tmp_path / "data").touch()
        clock.now += START_S

    @contextmanager
    def running():
        start_child()
        clock.now += PORT_CHECK_S
        yield Peer(0, Mock(start=start_child), tmp_path, lambda _: True)

    assert start.time_of_command(running) == START_S
    assert found_files == [[], []]


def test_any_other_server_is_timed_until_its_block_begins(clock):
    @contextmanager
    def running():
        clock.now += START_S
        yield object()
        clock.now += START_S

    assert start.time_of_command(running) == START_S
