"""The messages of the bus and nodes.conf: what is written is read again, and corruption is refused."""

from random import Random

import pytest

from miniredis.cluster.messages import BadMessage, Gossip, Message, Type, decode, encode
from miniredis.cluster.nodes_file import file_text, read_view
from miniredis.settings.options import OPTIONS
from serving.config import SettingError
from serving.readers import read_arguments

A, B, C = "a" * 40, "b" * 40, "c" * 40
MESSAGES = [
    Message(Type.PING, A, 7, 6, 99, 1 << 16383 | 1, B, "::1", 7000, 17000, 2, True, hostname="a.example", shard_id=C,
            gossip=[Gossip(B, 1, 2, "10.0.0.2", 7001, 17001, 5)], bans={C: 60}),
    Message(Type.FAIL, A, subject=B),
    Message(Type.UPDATE, A, subject=B, subject_epoch=3, subject_slots=6),
    Message(Type.PUBLISH, A, channel=b"news", payload=b"\0\xff"),
    Message(Type.AUTH_ACK, A),
]  # fmt: skip
FILE = f"""\
{A} 10.0.0.1:7000@17000,a.example,tls-port=0,shard-id={A} myself,master - 0 0 1 connected 0-99 200 [5->-{B}] [100-<-{B}]
{B} ::1:7001@17001,,tls-port=0,shard-id={B} master - 0 0 4 connected 100-199
{C} :0@0,,tls-port=0,shard-id={B} slave,noaddr,nofailover {B} 0 0 4 connected
vars currentEpoch 6 lastVoteEpoch 5
"""


@pytest.mark.parametrize("message", MESSAGES, ids=lambda message: message.type.name)
def test_a_message_is_read_as_it_was_written(message):
    assert decode(encode(message)) == message


def test_a_corrupt_message_is_refused_or_has_only_harmless_texts():
    random, refused = Random(1), 0
    for _ in range(2000):
        frame = bytearray(encode(random.choice(MESSAGES)))
        for _ in range(3):
            frame[random.choice([random.randrange(80), -random.randrange(200)])] = random.choice(b"\0\1\x08\n ,\xff")
        try:
            message = decode(bytes(frame[: random.choice([None, None, -random.randrange(9)]) or None]))
        except BadMessage:
            refused += 1
            continue
        texts = [message.sender, message.ip, message.hostname, *(entry.id + entry.ip for entry in message.gossip)]
        assert not set("".join(texts)) & set("\n ,")
    assert 200 < refused < 1900


def test_the_file_is_written_as_it_was_read():
    assert file_text(read_view(FILE, Random(1))) == FILE


def test_only_the_failure_of_a_node_with_slots_changes_the_file():
    """Each change blocks a master for two fsyncs, and on a slow disk it would be replaced for that."""

    def text_after(failed_at):
        view = read_view(FILE, Random(1))
        for node in view.others:
            node.failed_at = failed_at(node)
        return file_text(view)

    healthy = text_after(lambda node: None)
    assert text_after(lambda node: None if node.slots else 1) == healthy
    assert text_after(lambda node: 1 if node.slots else None) != healthy


@pytest.mark.parametrize(
    ("old", "new"),
    [("vars currentEpoch 6 lastVoteEpoch 5\n", ""), ("myself,", ""), ("0-99", "0-16384"), ("0-99", "99-0"),
     (":7001", ":70001"), (f"[5->-{B}]", f"[5->-{'d' * 40}]"), (f"{C} :0", f"{B} :0"),
     ("4 connected\n", "4 connected 7\n")],
    ids=["cut short", "no self", "slot", "range", "port", "unknown node", "twice", "replica with slots"],
)  # fmt: skip
def test_a_corrupt_file_is_refused(old, new):
    with pytest.raises(ValueError, match=r"cannot understand|must have one line"):
        read_view(FILE.replace(old, new), Random(1))


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [("--tls-cluster yes", "no TLS"), ("--tls-port 6380", "no TLS"), ("--replicaof a 1", "not allowed in cluster mode"),
     ("--port 0", "needs a TCP port"), ("--port 60000", "set cluster-port"), ("--cluster-announce-ip a,b", "IP address")],
)  # fmt: skip
def test_a_node_does_not_start_with_a_directive_that_it_cannot_honour(arguments, reason):
    with pytest.raises(SettingError, match=reason):
        OPTIONS.load(read_arguments(f"--cluster-enabled yes {arguments}".split()).given)
