"""The client against brokers that follow a script, on virtual time, and against a server of ours."""

import asyncio

import pytest

from minirabbit.client import Address, ConnectionLost, connect
from minirabbit.client.channel import Channel, PublishFailed
from minirabbit.errors import CommandInvalid, ConnectionForced, FrameError, NotFound
from minirabbit.wire import methods as m
from minirabbit.wire.content import HEARTBEAT, ack, nack, returned
from minirabbit.wire.reader import PROTOCOL_HEADER, Reader
from simulation.world import World


@pytest.mark.parametrize(
    ("url", "address"),
    [
        ("amqp://", Address("localhost", 5672, "guest", "guest", "/", False)),
        ("amqp://rabbit/", Address("rabbit", 5672, "guest", "guest", "/", False)),
        ("amqps://a:b%40c@[::1]/%2F", Address("::1", 5671, "a", "b@c", "/", True)),
        ("amqp://a@rabbit:5000/jobs%2Fnew", Address("rabbit", 5000, "a", "guest", "jobs/new", False)),
    ],
)
def test_a_url_names_the_broker_the_user_and_the_virtual_host(url, address):
    assert Address.parse(url) == address


@pytest.mark.parametrize("url", ["http://rabbit", "rabbit:5672", "amqp://rabbit//", "amqp://rabbit:port/"])
def test_what_is_no_url_of_a_broker_is_refused(url):
    with pytest.raises(ValueError):
        Address.parse(url)


class Script:
    """A broker that agrees to the handshake, and then does what a test says."""

    def __init__(self, reader, writer):
        self.input, self.output, self.frames, self.items = reader, writer, Reader(), []

    async def next(self):
        """The next method of the client, with its channel; heartbeats are passed over."""
        while not self.items:
            self.items = self.frames.receive(await self.input.read(4096))
        channel, payload, header, body = self.items.pop(0)
        self.content = header, body
        return channel, m.METHODS[payload[:4]].decode(payload)

    async def answer(self, *answers):
        for answer in answers:
            channel, _ = await self.next()
            self.output.write(answer.frame(channel))

    async def shake_hands(self):
        assert await self.input.readexactly(8) == PROTOCOL_HEADER
        self.output.write(m.ConnectionStart().frame(0))
        await self.answer(m.ConnectionTune(2047, 131072, 60))
        await self.next()
        await self.answer(m.ConnectionOpenOk())


def against(script, scenario, *, seed=1):
    """What `scenario`, which is given a URL, returns while the broker at that URL follows `script`."""

    async def broker(host):
        async def serve(reader, writer):
            await script(Script(reader, writer))

        await (await asyncio.start_server(serve, None, 5672)).serve_forever()

    async def run(world):
        world.start("rabbit", broker)
        await asyncio.sleep(1)
        return await scenario("amqp://rabbit/")

    return World(seed=seed).run(run)


def raised_by(script, use):
    """The error that `use` meets on a channel, while the broker follows `script` once the channel is open."""

    async def whole(broker):
        await broker.shake_hands()
        await broker.answer(m.ChannelOpenOk(), m.ConfirmSelectOk())
        await script(broker)

    async def scenario(url):
        connection = await connect(url)
        channel = await connection.channel()
        with pytest.raises(Exception) as caught:
            await use(channel)
        return connection, channel, caught.value

    return against(whole, scenario)


async def declare(channel: Channel) -> None:
    await channel.declare_queue("jobs")


def test_a_broker_that_hangs_up_wakes_whoever_waits():
    async def hang_up(broker):
        await broker.next()
        broker.output.close()

    connection, channel, error = raised_by(hang_up, declare)
    assert (type(error), str(error)) == (ConnectionLost, "the broker closed the connection")
    assert connection.error is channel.error is error


def test_a_silent_broker_is_given_up_after_two_heartbeats():
    async def fall_silent(broker):
        await asyncio.Event().wait()

    async def use(channel):
        started = asyncio.get_running_loop().time()
        try:
            await declare(channel)
        finally:
            assert 120 <= asyncio.get_running_loop().time() - started <= 151

    _, _, error = raised_by(fall_silent, use)
    assert (type(error), str(error)) == (ConnectionLost, "the broker was silent for 120 s")


def test_a_broker_that_only_sends_heartbeats_is_waited_for():
    async def beat(broker):
        _, method = await broker.next()
        for _ in range(20):
            broker.output.write(HEARTBEAT)
            await asyncio.sleep(60)
        broker.output.write(m.ChannelClose(404, f"NOT_FOUND - {method.queue}").frame(1))

    connection, channel, error = raised_by(beat, declare)
    assert (type(error), error.explanation, connection.error, channel.error) == (NotFound, "jobs", None, error)


def test_a_broker_that_stops_says_so_to_every_channel():
    async def stop(broker):
        await broker.next()
        broker.output.write(m.ConnectionClose(320, "CONNECTION_FORCED - shutdown").frame(0))
        assert await broker.next() == (0, m.ConnectionCloseOk())

    _, channel, error = raised_by(stop, declare)
    assert (type(error), error.explanation, channel.error) == (ConnectionForced, "shutdown", error)


def test_octets_that_are_no_frame_end_the_connection():
    async def babble(broker):
        broker.output.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")

    _, _, error = raised_by(babble, declare)
    assert (type(error), error.explanation) == (FrameError, "there is no frame type 72")


def test_another_protocol_at_the_port_gives_a_clear_error():
    async def speak_http(broker):
        broker.output.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        broker.output.close()

    async def scenario(url):
        with pytest.raises(FrameError, match="there is no frame type 72"):
            await connect(url)

    against(speak_http, scenario)


def test_a_broker_that_never_answers_is_given_up():
    async def listen(broker):
        await asyncio.Event().wait()

    async def scenario(url):
        with pytest.raises(TimeoutError):
            await connect(url, timeout_s=5)

    against(listen, scenario)


def test_confirms_reach_their_publishes_in_any_order():
    """Five publishes: the broker acks 2, returns and acks 3, refuses 5, and acks the rest with one `multiple`."""
    outcomes = []

    async def confirm(broker):
        for number in range(1, 6):
            await broker.next()
            if number == 3:
                lost = b"\x00\x01k", *broker.content
        broker.output.write(
            ack(1, 2) + returned(1, 312, "NO_ROUTE", *lost, 131072) + nack(1, 5) + ack(1, 4, multiple=True)
        )
        await asyncio.Event().wait()

    async def use(channel):
        futures = [channel.send(b"%d" % number, routing_key="k") for number in range(1, 6)]
        for outcome in await asyncio.gather(*futures, return_exceptions=True):
            outcomes.append(outcome and str(outcome))
        raise outcome

    _, _, error = raised_by(confirm, use)
    no_route = "NO_ROUTE: no queue takes the message"
    assert (type(error), outcomes) == (PublishFailed, [None, None, no_route, None, "the broker refused the message"])


def test_an_alarm_is_known():
    async def block(broker):
        broker.output.write(m.ConnectionBlocked("low on memory").frame(0))
        await broker.answer(m.QueueDeclareOk("jobs", 0, 0))
        await broker.next()
        broker.output.write(m.ConnectionUnblocked().frame(0) + m.QueueDeclareOk("jobs", 0, 0).frame(1))

    seen, told = [], []

    async def use(channel):
        channel.connection.on_blocked = told.append
        for _ in range(2):
            await declare(channel)
            seen.append(channel.connection.blocked)
        raise EOFError

    raised_by(block, use)
    assert seen == told == ["low on memory", None]


def test_a_broker_that_reads_nothing_does_not_hang_the_client():
    """As during an alarm: what was published stays in the buffers of both sides, and so does the goodbye."""

    async def read_nothing(broker):
        await asyncio.Event().wait()

    async def use(channel):
        channel.send(bytes(10_000_000), routing_key="jobs")
        started = asyncio.get_running_loop().time()
        await channel.connection.close()
        assert asyncio.get_running_loop().time() - started <= 4
        await declare(channel)

    _, _, error = raised_by(read_nothing, use)
    assert (type(error), str(error)) == (ConnectionLost, "the connection is closed")


def test_a_method_that_nobody_knows_ends_the_connection():
    async def invent(broker):
        broker.output.write(b"\x01\x00\x01\x00\x00\x00\x04\x00\x63\x00\x01\xce")

    _, _, error = raised_by(invent, declare)
    assert type(error) is CommandInvalid


def test_messages_that_are_sent_together_have_outcomes_of_their_own():
    async def script(broker):
        await broker.shake_hands()
        await broker.answer(m.ChannelOpenOk(), m.ConfirmSelectOk())
        contents = []
        for _ in range(3):
            await broker.next()
            contents.append(broker.content)
        broker.output.write(returned(1, 312, "NO_ROUTE", b"\x00\x04jobs", *contents[1], 131072))
        broker.output.write(m.BasicNack(3).frame(1))
        broker.output.write(m.BasicAck(2, multiple=True).frame(1))

    async def scenario(url):
        connection = await connect(url)
        channel = await connection.channel()
        confirms = channel.send_all([b"", b"one", b"two"], "", "jobs", True, {"delivery_mode": 2})
        return await asyncio.gather(*confirms, return_exceptions=True)

    confirmed, unrouted, refused = against(script, scenario)
    assert (confirmed, unrouted.is_returned, refused.is_returned) == (None, True, False)
