"""The calls that differ between systems.  tests/macos runs these tests under its imitation too."""

import os
import resource
import socket
import time

import pytest

from bench import machine
from serving import system
from serving.open_files import FILES_MAX, OPEN_MAX, allow_many_files
from serving.taken_ports import is_answered

UNLIMITED = system.UNLIMITED


@pytest.mark.parametrize(
    ("limits", "accepted", "soft"),
    [
        ((1024, 4096), 4096, 4096),
        ((4096, 4096), 4096, 4096),
        ((256, UNLIMITED), 2**63, FILES_MAX),
        ((256, UNLIMITED), OPEN_MAX, OPEN_MAX),
        ((20_000, UNLIMITED), OPEN_MAX, 20_000),
        ((UNLIMITED, UNLIMITED), 2**63, FILES_MAX),
    ],
)
def test_the_limit_of_files_becomes_high_but_never_unlimited(monkeypatch, limits, accepted, soft):
    now = [limits]

    def set_limits(_, wanted):
        if wanted[0] > accepted:
            raise ValueError("current limit exceeds maximum limit")
        now.append(wanted)

    monkeypatch.setattr(resource, "getrlimit", lambda _: now[-1])
    monkeypatch.setattr(resource, "setrlimit", set_limits)
    assert (allow_many_files(), now[-1]) == (soft, (soft, limits[1]))


def test_the_highest_descriptor_is_found():
    with socket.socket() as opened:
        assert opened.fileno() <= system.highest_descriptor() < 10_000


def test_the_kernel_tells_what_it_has_not_sent():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as client:
        assert system.unsent_bytes(client) == 0
        client.setblocking(False)
        taken = client.send(bytes(50_000_000))
        assert 0 < system.unsent_bytes(client) <= taken


def test_a_port_is_answered_only_while_it_has_a_listener():
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert [is_answered(host, port) for host in ("127.0.0.1", "localhost", "0.0.0.0")] == [True] * 3
    assert not is_answered("127.0.0.1", port)


def test_the_benchmarks_can_measure_a_process():
    me = machine.Descendant(os.getpid())
    assert machine.family_of(me)[0] == me and machine.facts()["cpu"]
    assert machine.cpu_seconds(me) == pytest.approx(time.process_time(), abs=1)
    for kind in ("Rss", "Pss", "Private", "Peak"):
        assert 2**20 < machine.memory_mb(me, kind) * 2**20 < system.machine_bytes()
    assert machine.resident_mb(me) * 2**20 == pytest.approx(system.resident_bytes(), rel=0.2)
