"""No frame follows the method that ends its consumer, its channel or its connection.

A client that waits for each reply never sees such a frame.  So these scripts send many methods in one write.
"""

from random import Random

import pytest

from minirabbit.connections import fair_share
from minirabbit.wire import methods as m
from tests.minirabbit.cluster.memory_cluster import QUORUM, Cluster
from tests.minirabbit.memory_client import Client, make_broker, publishing

CHANNELS = (2, 3)
QUEUES = {
    "classic": {},
    "full": {"x-max-length": 0, "x-overflow": "reject-publish"},
    "quorum": QUORUM | {"x-delivery-limit": 3},
}
CLIENTS = {"one node": lambda: Client(make_broker()), "cluster": lambda: Cluster().b.client()}


def test_the_last_confirms_come_before_the_reply_to_channel_close():
    client = Client(make_broker())
    client.call(m.QueueDeclare(queue="q"), m.ConfirmSelect())
    client.write(publishing(b"x", "q") + m.ChannelClose().frame(1))
    assert client.received() == [m.BasicAck(1), m.ChannelCloseOk()]


def opening(random, channel):
    return m.ChannelOpen().frame(channel) + random.choice((m.ConfirmSelect(), m.ConfirmSelect(), m.TxSelect())).frame(
        channel
    )


def draw_write(random):
    """Return the bytes of one write.  It ends all its channels and the connection, and some channels several times."""
    frames = [opening(random, channel) for channel in CHANNELS]
    for number in range(40):
        channel = random.choice(CHANNELS)
        queue = random.choice(list(QUEUES))
        declare = m.QueueDeclare(queue=queue, durable=True, arguments=QUEUES[queue]).frame(channel)
        weights = {
            publishing(b"x", queue, channel=channel, mandatory=True): 10,
            declare + m.BasicConsume(queue=queue, consumer_tag=f"c{number}").frame(channel): 4,
            m.BasicCancel(f"c{random.randint(0, number)}").frame(channel): 4,
            m.BasicAck(0, multiple=True).frame(channel): 1,
            m.BasicNack(0, multiple=True, requeue=True).frame(channel): 2,
            m.BasicRecover(requeue=True).frame(channel): 1,
            m.QueueDelete(queue=queue).frame(channel) + declare: 1,
            m.ChannelClose().frame(channel) + opening(random, channel): 3,
            # The server closes the channel, because the tag is unknown.
            m.BasicAck(10**6).frame(channel) + m.ChannelCloseOk().frame(channel) + opening(random, channel): 1,
        }
        frames += random.choices(list(weights), list(weights.values()))
    return b"".join([*frames, m.ConnectionClose().frame(0)])


def check_order(received):
    """Assert that each frame belongs to an open channel, and each delivery to a running consumer."""
    assert received[-1] == m.ConnectionCloseOk()
    consumers = {}  # the tags, for each open channel
    for channel, item in received[:-1]:
        method = item[0] if isinstance(item, tuple) else item
        if isinstance(method, m.ChannelOpenOk):
            consumers[channel] = set()
        assert channel in consumers, f"{method} came on the closed channel {channel}"
        match method:
            case m.ChannelClose() | m.ChannelCloseOk():
                del consumers[channel]
            case m.BasicConsumeOk():
                consumers[channel].add(method.consumer_tag)
            case m.BasicCancel() | m.BasicCancelOk():
                consumers[channel].discard(method.consumer_tag)
            case m.BasicDeliver():
                assert method.consumer_tag in consumers[channel], f"{method} came for no running consumer"


@pytest.mark.heavy
@pytest.mark.parametrize("share", [fair_share.SHARE, fair_share.METHOD_WORK], ids=["at once", "in pieces"])
@pytest.mark.parametrize("place", CLIENTS)
def test_no_frame_follows_the_end_of_its_consumer_channel_or_connection(place, share, monkeypatch):
    monkeypatch.setattr(fair_share, "SHARE", share)
    for seed in range(25):
        client = CLIENTS[place]()
        client.write(draw_write(Random(seed)))
        for _ in range(1000):
            if client.session.closing and not client.session.is_busy:
                break
            client.broker.finish_work()
            client.session.resume_output()
            client.write(b"")
        client.write(b"")
        check_order(client.received())
