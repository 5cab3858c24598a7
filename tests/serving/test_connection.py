import asyncio
import socket
import ssl
from functools import partial
from types import SimpleNamespace

import pytest

from serving import connection as connection_module
from serving.connection import READ_AHEAD, Limits
from serving.listener import Tcp, tls_context
from serving.open_connections import OpenConnections
from tests.certificates import make_certificate
from tests.serving.peers import Lines, Service, within
from tests.waiting import eventually

FLOOD = 32 * 1024 * 1024  # more than the kernel keeps for a loopback connection


async def test_answers_come_back_in_order():
    async with Service(OpenConnections()) as service:
        reader, writer, _ = await service.dial()
        writer.write(b"one\ntwo\nthr")
        writer.write(b"ee\n")
        assert await within(reader.readexactly(16)) == b">one\n>two\n>three"


async def test_what_is_sent_in_one_turn_leaves_in_one_write_and_before_later_writes():
    async with Service(OpenConnections()) as service:
        reader, _, served = await service.dial()
        writes = []
        served.transport = Recorder(served.transport, writes)
        served.send(b"a")
        served.send(b"b")
        served.write(b"c")
        served.send(b"d")
        assert await within(reader.readexactly(4)) == b"abcd"
        assert writes == [b"abc", b"d"]


class Recorder:
    """A transport that notes what is written."""

    def __init__(self, transport, writes):
        self._transport, self._writes = transport, writes

    def write(self, data):
        self._writes.append(bytes(data))
        self._transport.write(data)

    def __getattr__(self, name):
        return getattr(self._transport, name)


async def test_held_requests_wait_and_go_on_when_the_last_reason_is_gone():
    async with Service(OpenConnections()) as service:
        reader, writer, served = await service.dial()
        writer.write(b"before\nBLOCK\nafter\n")
        await eventually(lambda: served.held)
        served.hold("blocked")
        served.hold("loading")
        served.resume("blocked")
        served.resume("never held")
        assert served.held and served.kept == b"after\n"
        served.resume("loading")
        assert await within(reader.readexactly(15)) == b">before\n>after\n"


async def test_a_held_client_that_hangs_up_is_noticed():
    async with Service(OpenConnections()) as service:
        _, writer, served = await service.dial()
        writer.write(b"BLOCK\nmore\n")
        await eventually(lambda: served.held)
        writer.close()
        assert await within(served.over) is None


@pytest.mark.heavy
async def test_a_held_client_cannot_fill_the_memory():
    async with Service(OpenConnections()) as service:
        _, writer, served = await service.dial()
        writer.write(b"BLOCK\n")
        await eventually(lambda: served.held)
        writer.write(b"x" * FLOOD + b"\n")
        await eventually(lambda: not served.transport.is_reading())
        assert READ_AHEAD < len(served.kept) < READ_AHEAD + 1024 * 1024
        served.resume("blocked")
        await eventually(lambda: not served.kept)


@pytest.mark.heavy
async def test_a_client_that_does_not_read_is_read_no_further_until_it_does():
    limits = Limits(slow_reader_bytes=1024 * 1024)
    async with Service(OpenConnections(limits=limits)) as service:
        reader, writer, served = await service.dial()
        writer.transport.pause_reading()
        writer.write(b"BIG %d\nnext\n" % FLOOD)
        await eventually(lambda: served.held)
        assert (served.transport.is_reading(), served.kept) == (False, b"next\n")
        writer.transport.resume_reading()
        assert (await within(reader.readexactly(FLOOD + 6)))[-6:] == b">next\n"
        assert (served.held, served.transport.is_reading()) == (False, True)


class Pushing(Lines):
    """Notes when it is crowded and relieved."""

    def __init__(self, connections, limits=None):
        super().__init__(connections, limits)
        self.told = []

    def crowded(self):
        self.told.append("crowded")

    def relieved(self):
        self.told.append("relieved")


async def test_backpressure_is_signalled_once_and_reading_continues():
    limits = Limits(crowded_bytes=1024 * 1024, slow_reader_bytes=0)
    async with Service(OpenConnections(limits=limits), Pushing) as service:
        reader, writer, served = await service.dial()
        writer.transport.pause_reading()
        writer.write(b"BIG %d\nnext\n" % FLOOD)
        await eventually(lambda: served.told and not served.kept)
        assert (served.told, served.held, served.transport.is_reading()) == (["crowded"], False, True)
        writer.transport.resume_reading()
        assert (await within(reader.readexactly(FLOOD + 6)))[-6:] == b">next\n"
        await eventually(lambda: len(served.told) > 1)
        assert served.told == ["crowded", "relieved"]


async def test_a_hold_that_pauses_reading_leaves_input_in_the_kernel():
    async with Service(OpenConnections()) as service:
        reader, writer, served = await service.dial()
        served.hold("alarm", deaf=True)
        assert not served.transport.is_reading()
        writer.write(b"later\n")
        served.resume("alarm")
        assert await within(reader.readexactly(7)) == b">later\n"


@pytest.mark.parametrize("first_is_deaf", [False, True])
@pytest.mark.parametrize("second_is_deaf", [False, True])
@pytest.mark.parametrize("ended", ["first", "second"])
async def test_reading_is_paused_exactly_while_a_deaf_hold_remains(first_is_deaf, second_is_deaf, ended):
    async with Service(OpenConnections()) as service:
        _, _writer, served = await service.dial()
        served.hold("first", deaf=first_is_deaf)
        served.hold("second", deaf=second_is_deaf)
        served.resume(ended)
        remains_deaf = second_is_deaf if ended == "first" else first_is_deaf
        assert (served.held, served.transport.is_reading()) == (True, not remains_deaf)


async def test_a_client_that_blocks_right_after_a_deaf_hold_is_still_seen_to_hang_up():
    async with Service(OpenConnections()) as service:
        _, writer, served = await service.dial()
        served.kept = b"BLOCK\n"
        served.hold("alarm", deaf=True)
        served.resume("alarm")
        writer.close()
        assert await within(served.over) is None


async def test_past_the_hard_limit_of_output_the_connection_is_dropped():
    connections = OpenConnections(limits=Limits(output_hard_bytes=1000_000, slow_reader_bytes=0))
    async with Service(connections) as service:
        _, writer, served = await service.dial()
        writer.transport.pause_reading()
        writer.write(b"BIG %d\n" % FLOOD)
        assert await within(served.over) == "output buffer limit"
        assert connections.dropped_output == 1


async def test_at_the_soft_limit_it_is_dropped_after_its_seconds():
    limits = Limits(output_soft_bytes=1000_000, output_soft_seconds=0.01, slow_reader_bytes=0)
    async with Service(OpenConnections(limits=limits)) as service:
        _, writer, served = await service.dial()
        writer.transport.pause_reading()
        writer.write(b"BIG %d\n" % FLOOD)
        assert await within(served.over) == "output buffer limit"


async def test_a_client_that_reads_in_time_passes_the_soft_limit_unharmed():
    limits = Limits(output_soft_bytes=1000_000, output_soft_seconds=3600, slow_reader_bytes=0)
    async with Service(OpenConnections(limits=limits)) as service:
        reader, writer, served = await service.dial()
        writer.write(b"BIG %d\n" % FLOOD)
        await within(reader.readexactly(FLOOD))
        await eventually(lambda: served._soft_timer is None)
        assert served.unread_bytes == 0


async def test_limits_of_another_class_count_from_now_on():
    async with Service(OpenConnections()) as service:
        _, writer, served = await service.dial()
        writer.transport.pause_reading()
        writer.write(b"BIG %d\n" % FLOOD)
        await eventually(lambda: served.held)
        served.use_limits(Limits(output_hard_bytes=1000))
        assert await within(served.over) == "output buffer limit"


async def test_input_that_never_becomes_a_request_is_bounded():
    connections = OpenConnections(limits=Limits(query_buffer_bytes=100_000))
    async with Service(connections) as service:
        _, writer, served = await service.dial()
        writer.write(b"x" * 200_000)
        assert await within(served.over) == "query buffer limit"
        assert connections.dropped_query_buffer == 1


async def test_close_sends_what_is_written_and_begins_nothing_more():
    async with Service(OpenConnections()) as service:
        reader, writer, served = await service.dial()
        writer.write(b"BIG 3000000\nQUIT\nnever\n")
        assert (await within(reader.read()))[-5:] == b"xbye\n"
        assert await within(served.over) == "quit"


async def test_close_gives_up_on_a_peer_that_does_not_read(monkeypatch):
    monkeypatch.setattr(connection_module, "CLOSE_SECONDS", 0.01)
    async with Service(OpenConnections(limits=Limits(slow_reader_bytes=0))) as service:
        _, writer, served = await service.dial()
        writer.transport.pause_reading()
        writer.write(b"BIG %d\nQUIT\n" % FLOOD)
        assert await within(served.over) == "quit"


async def test_lost_is_called_exactly_once():
    async with Service(OpenConnections()) as service:
        _, writer, served = await service.dial()
        served.send(b"unsent")
        served.abort("first")
        served.abort("second")
        served.close("third")
        writer.close()
        await within(served.over)
        await eventually(lambda: not len(service.connections))
        assert served.ends == ["first"]


async def test_a_reset_is_told_as_the_error_it_is():
    async with Service(OpenConnections()) as service:
        _, writer, served = await service.dial()
        raw = writer.get_extra_info("socket")
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
        writer.transport.abort()
        assert isinstance(await within(served.over), ConnectionResetError)


@pytest.mark.heavy
async def test_nothing_is_written_after_the_end():
    async with Service(OpenConnections()) as service:
        reader, _, served = await service.dial()
        served.send(b"gathered;")
        served.write(b"x" * FLOOD)
        served.close()
        served.send(b"late")
        served.write(b"later")
        assert await within(reader.read()) == b"gathered;" + b"x" * FLOOD


async def test_a_request_that_breaks_the_server_breaks_its_connection_only():
    class Broken(Lines):
        def answer(self, line):
            if line == b"break":
                raise RuntimeError("a bug")
            super().answer(line)

    asyncio.get_running_loop().set_exception_handler(lambda loop, context: None)
    async with Service(OpenConnections(), Broken) as service:
        reader, writer, _ = await service.dial()
        _, other, broken = await service.dial()
        other.write(b"break\n")
        assert isinstance(await within(broken.over), RuntimeError)
        writer.write(b"still\n")
        assert await within(reader.readexactly(7)) == b">still\n"


async def test_close_waits_for_a_peer_that_goes_on_reading():
    async with Service(OpenConnections(limits=Limits(slow_reader_bytes=0))) as service:
        reader, writer, served = await service.dial()
        timers = []
        served.loop = SimpleNamespace(call_later=lambda _, *call: timers.append(partial(*call)))
        writer.transport.pause_reading()
        writer.write(b"BIG %d\nQUIT\n" % FLOOD)
        await eventually(lambda: timers)
        writer.transport.resume_reading()
        await within(reader.readexactly(1024 * 1024))
        timers.pop()()  # CLOSE_SECONDS have passed
        assert len(await within(reader.read())) == FLOOD + len(b"bye\n") - 1024 * 1024


@pytest.mark.parametrize("why", ["closed by the server", "shutdown"])
async def test_closing_a_tls_connection_whose_transport_is_closing_raises_nothing(tmp_path, why):
    certificate, key = make_certificate(tmp_path, host="here")
    trusting = ssl.create_default_context(cafile=certificate)
    service = Service(OpenConnections())
    await service.listener.start([Tcp("127.0.0.1", 0, tls_context(certificate=certificate, key=key, clients="no"))])
    _, writer = await asyncio.open_connection("127.0.0.1", service.listener.port, ssl=trusting, server_hostname="here")
    await eventually(lambda: len(service.connections))
    (served,) = service.made

    served.transport.close()  # as the layer of TLS does when the client says goodbye
    served.close(why)
    await within(served.over)
    writer.close()
    service.listener.stop_accepting()
    assert served.transport.get_write_buffer_size() == 0
