"""The scenario's own AMQP client, against octets from the specification and a server of ten lines."""

import asyncio

import pytest

from chaos.rabbit import wire
from chaos.rabbit.wire import Client, Octets, Refused


def test_neighbouring_bits_share_an_octet():
    """queue.declare with durable and no-wait set: bits 1 and 4 of one octet."""
    payload = wire.method("queue.declare", 0, "q", False, True, False, False, True, {})
    assert payload == b"\0\x32\0\x0a\0\0\1q\x12\0\0\0\0"


@pytest.mark.parametrize("name", sorted(wire.METHODS))
def test_a_method_is_read_as_it_was_written(name):
    values = {"o": 1, "h": 2, "l": 3, "L": 4, "s": "five", "S": "six", "b": True, "F": {"x": 7, "y": {"z": "eight"}}}
    letters = wire.METHODS[name][2]
    arguments = tuple(values[letter] for letter in letters)
    octets = Octets(wire.method(name, *arguments))
    assert wire.NAMES[octets.values("hh")] == name
    assert octets.values(letters) == arguments
    assert octets.offset == len(octets.data)


def test_properties_stand_in_the_order_of_their_flags():
    header = wire.content(b"", {"expiration": "60", "delivery-mode": 2})[7:-1]
    assert header == b"\0\x3c\0\0" + bytes(8) + b"\x11\0" + b"\2" + b"\x0260"
    assert wire.decode_header(header) == (0, {"delivery-mode": 2, "expiration": "60"})


def frames(*payloads, kind=wire.METHOD):
    return b"".join(wire.frame(kind, 1, payload) for payload in payloads)


async def client_of(said):
    """Connect a client to a server that sends only `said`, octet by octet."""

    async def serve(reader, writer):
        for octet in said:
            writer.write(bytes([octet]))
            await writer.drain()
        await reader.read()
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    client = Client(await asyncio.open_connection(*server.sockets[0].getsockname()))
    return client, server


async def test_deliveries_wait_while_a_reply_is_awaited():
    delivery = wire.method("basic.deliver", "tag", 1, False, "", "q")
    said = frames(delivery) + wire.content(b"body", {}) + frames(wire.method("basic.qos-ok"))
    client, server = await client_of(said)
    async with server:
        assert (await client.call("basic.qos", 0, 1, False)).sequence == 2
        received = await client.receive()
        assert (received.method, received.body, received.sequence) == ("basic.deliver", b"body", 1)
        assert await client.receive(0.001) is None
        await client.hang_up()


async def test_a_closed_channel_is_an_error_with_its_code():
    client, server = await client_of(frames(wire.method("channel.close", 404, "NOT_FOUND - no queue", 50, 10)))
    async with server:
        with pytest.raises(Refused, match="404 NOT_FOUND") as refused:
            await client.receive()
        assert refused.value.code == 404
        await client.hang_up()
