"""A balancer that has reached a limit, or whose disk is full, serves again by itself when there is room."""

import asyncio
import errno

import pytest

from lb import machine
from tests.lb.rig import on_sockets, request, simulated
from tests.waiting import eventually


def refusing(number):
    """Return a function that fails with the error `number`, as a write to a file would."""

    def refuse(*arguments, **options):
        raise OSError(number, errno.errorcode[number])

    return refuse


@on_sockets
async def test_a_client_past_the_limit_of_connections_gets_503_until_another_leaves(rig):
    await rig.origin()
    await rig.start(max_connections=1)
    first = await rig.connect()
    assert ((await first.ask(request())).status, (await rig.ask()).status) == (200, 503)
    first.writer.close()
    await eventually(lambda: not rig.server.shared.clients)
    assert await rig.who() == "a"


@simulated
async def test_a_full_queue_has_room_again_when_its_requests_are_served(rig):
    (await rig.origin()).delay = 1
    await rig.start(pool="max_requests = 1\nqueue = 2")
    for _ in range(2):
        answers = await asyncio.gather(*(rig.ask() for _ in range(4)))
        assert sorted(answer.status for answer in answers) == [200, 200, 200, 503]


@simulated
async def test_a_store_that_is_full_of_abandoned_keys_takes_new_ones_when_those_have_expired(rig):
    async def status_of(key):
        return (await rig.ask("POST", fields=f"Idempotency-Key: {key}\r\n")).status

    origin = await rig.origin()
    good, origin.answer = origin.answer, None
    await rig.start('idempotency.who = "anyone"')
    keys = rig.server.shared.stores._keys
    keys.keys_max, keys.ttl_ms = 2, 60_000
    assert [await status_of(key) for key in "abc"] == [502, 502, 503]
    origin.answer = good
    await asyncio.sleep(61)
    assert [await status_of(key) for key in "cde"] == [200, 200, 200]


@simulated
async def test_a_full_disk_costs_lines_of_the_access_log_and_is_told_once(rig, caplog):
    await rig.origin()
    await rig.start()
    log = rig.server.shared.log
    write, log._write = log._write, refusing(errno.ENOSPC)
    for _ in range(3):
        assert await rig.who() == "a"
        await asyncio.sleep(1)
    log._write = write
    assert (await rig.who(), len(rig.log()), log.lost, caplog.text.count("ENOSPC")) == ("a", 1, 3, 1)


def test_a_full_disk_does_not_refuse_the_start_but_a_wrong_path_does(tmp_path, monkeypatch):
    with pytest.raises(FileNotFoundError):
        machine.real_machine(tmp_path, str(tmp_path / "missing/access.log"))
    with monkeypatch.context() as patch:
        patch.setattr(machine, "open", refusing(errno.ENOSPC), raising=False)
        started = machine.real_machine(tmp_path, str(tmp_path / "access.log"))
    started.write_log(b"line\n")
    assert (tmp_path / "access.log").read_bytes() == b"line\n"
