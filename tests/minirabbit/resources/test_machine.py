"""What the server asks the operating system about."""

import resource

from minirabbit.resources import machine
from serving.open_files import allow_many_files
from tests.systems import only_linux


def test_a_container_may_have_less_memory_than_its_machine(tmp_path, monkeypatch):
    monkeypatch.setattr(machine, "CONTAINER_LIMITS", ())
    whole = machine.total_memory()
    limit, unlimited = tmp_path / "limit", tmp_path / "unlimited"
    limit.write_text("1000000\n")
    unlimited.write_text("max\n")
    monkeypatch.setattr(machine, "CONTAINER_LIMITS", (str(unlimited), str(tmp_path / "missing")))
    assert machine.total_memory() == whole
    monkeypatch.setattr(machine, "CONTAINER_LIMITS", (str(unlimited), str(limit)))
    assert machine.total_memory() == 1_000_000


def test_free_space_is_unknown_without_a_folder(tmp_path):
    free = machine.free_bytes_at(str(tmp_path))()
    assert free is not None and free > 0
    assert machine.free_bytes_at(str(tmp_path / "missing"))() is None


def test_the_clock_does_not_follow_when_somebody_sets_the_machines(monkeypatch):
    clock = machine.SteadyClock()
    before = clock.now_ms()
    monkeypatch.setattr("time.time_ns", lambda: 0)
    assert before <= clock.now_ms() < before + 60_000


@only_linux
def test_as_many_clients_as_the_system_allows():
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (256, before[1]))
        allow_many_files()
        assert resource.getrlimit(resource.RLIMIT_NOFILE) == (before[1], before[1])
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)
