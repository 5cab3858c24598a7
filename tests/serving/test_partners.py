"""Half-close and back pressure between two connections."""

import asyncio
import socket

from serving.connection import RELAY_LIMITS, Connection
from serving.open_connections import OpenConnections


class Relay(Connection):
    half_closable = True

    def data_received(self, data):
        self.partner.write(data)

    def half_closed(self):
        self.partner.write_eof()


async def joined():
    """Return two relays that are partners, and the streams of the peer of each."""
    relays, peers, connections = [], [], OpenConnections(limits=RELAY_LIMITS)
    for ours, theirs in socket.socketpair(), socket.socketpair():
        relays.append((await asyncio.get_running_loop().create_connection(lambda: Relay(connections), sock=ours))[1])
        peers.append(await asyncio.open_connection(sock=theirs))
    relays[0].partner, relays[1].partner = relays[1], relays[0]
    return relays, peers


async def test_each_direction_ends_by_itself():
    _, (left, right) = await joined()
    for (_, writer), (reader, _), data in (left, right, b"question"), (right, left, b"answer"):
        writer.write(data)
        writer.write_eof()
        assert await asyncio.wait_for(reader.read(), 20) == data


async def test_a_partner_is_not_read_while_the_other_side_cannot_write():
    (source, sink), ((_, writer), (reader, _kept)) = await joined()
    writer.write(bytes(10_000_000))
    writer.write_eof()
    for _ in range(500):
        await asyncio.sleep(0)
    assert source.held and 32 * 1024 <= sink.unread_bytes <= (64 + 256) * 1024
    assert len(await asyncio.wait_for(reader.read(), 20)) == 10_000_000


async def test_posted_bytes_keep_their_place_among_other_writes():
    (one, two), ((first, _kept), (second, _also_kept)) = await joined()
    one.post(b"alone")
    for method, data in (
        (two.post, b"a"),
        (two.send, b"b"),
        (two.write, b"c"),
        (two.post, b"d"),
        (two.write_pieces, [b"e", b"f"]),
    ):
        method(data)
    two.write_eof()
    assert await asyncio.wait_for(asyncio.gather(first.read(5), second.read()), 20) == [b"alone", b"abcdef"]


async def test_writing_between_a_reset_and_its_report_does_nothing():
    (relay, _), ((reader, _kept), _) = await joined()
    relay.transport.abort()
    relay.write(b"too late")
    relay.write_eof()
    assert await asyncio.wait_for(reader.read(), 20) == b""
