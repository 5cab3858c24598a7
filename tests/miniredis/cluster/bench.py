"""One node of a cluster without sockets.  The test plays all other nodes, and moves the clock.

masters with slots   a, b, c, d, e        so a majority is three
replicas of a        r, s
a replica of b       t
an empty master      z
"""

from random import Random

from miniredis.cluster import messages, nodes_file
from miniredis.cluster.cluster import TICK_MS, Cluster
from miniredis.cluster.messages import Gossip, Message, Type
from tests.miniredis.engine_fixtures import Redis

TIMEOUT_MS = 2000
EPOCH = 6
SLOTS = {"a": "0-99", "b": "100-199", "c": "200-299", "d": "300-399", "e": "400-16383", "z": ""}
MASTERS = {"r": "a", "s": "a", "t": "b"}


def first_file(myself):
    """Return the nodes.conf of this node.  A node's id repeats its name, and its ports are the code of that letter."""
    lines = []
    for epoch, name in enumerate([*SLOTS, *MASTERS], 1):
        role = f"slave {MASTERS[name] * 40}" if name in MASTERS else "master -"
        if name == myself:
            role = f"myself,{role}"
        lines.append(
            f"{name * 40} 127.0.0.1:{ord(name)}@{ord(name)} {role} 0 0 {epoch} connected {SLOTS.get(name, '')}"
        )
    return "\n".join([*lines, f"vars currentEpoch {EPOCH} lastVoteEpoch 0"])


class Wire:
    """Keeps each message with its receiver, and with the nodes.conf of that moment."""

    local_ip = peer_ip = "127.0.0.1"
    unsent_bytes = 0

    def __init__(self, bench, name):
        self.bench = bench
        self.name = name

    def put(self, data):
        type_, _ = messages.type_and_length(data)
        self.bench.outbox.append((type_, self.name, data, self.bench.file))

    def hang_up(self):
        pass


class Bench:
    """The node `name`.  The others answer its pings, unless they are in `silent`."""

    def __init__(self, name, file=None, **settings):
        settings = {"cluster_replica_validity_factor": 0, **settings}
        self.redis = Redis(cluster_enabled=True, cluster_node_timeout=TIMEOUT_MS, **settings)
        self.engine = self.redis.engine
        self.file = file or first_file(name)
        self.view = nodes_file.read_view(self.file, Random(1))
        self.outbox = []
        self.silent = set()
        self.cluster = Cluster(self.engine, self.view, ord(name), self._dial, self._store)
        self.engine.cluster = self.cluster
        self.cluster.start()

    def _dial(self, host, port, receiver):
        return Wire(self, chr(port))

    def _store(self, text):
        self.file = text

    def node(self, name):
        return self.view.nodes[name * 40]

    def hear(self, name, type_, **fields):
        """Deliver a message.  Its header repeats what is known of the sender, except for these fields."""
        sender = self.node(name)
        master = sender.master or sender
        header = {
            "current_epoch": self.view.current_epoch,
            "config_epoch": master.config_epoch,
            "slots": master.slots,
            "offset": sender.offset,
            "master": sender.master.id if sender.master else "",
            "flags": sender.flags,
        }
        self.cluster.gossip.tick()  # it dials again if it has closed the link
        self.cluster.receive(sender.link, Message(type_, sender.id, **header | fields))

    def report(self, senders, about, flags=messages.PFAIL):
        for sender in senders:
            entry = Gossip(about * 40, 0, 0, "127.0.0.1", ord(about), ord(about), flags)
            self.hear(sender, Type.PONG, gossip=[entry])

    def fail(self, name):
        self.silent.add(name)
        self.hear("e", Type.FAIL, subject=name * 40)

    def wait(self, duration_ms):
        for _ in range(duration_ms // TICK_MS):
            for node in self.view.others:
                if node.ping_sent_at is not None and node.id[0] not in self.silent:
                    self.hear(node.id[0], Type.PONG)
            self.redis.clock.us += 1000 * TICK_MS
            self.cluster.tick()

    def health(self, name):
        return {0: "ok", messages.PFAIL: "PFAIL", messages.FAIL: "FAIL"}[
            self.node(name).flags & (messages.PFAIL | messages.FAIL)
        ]

    def receivers(self, type_):
        """Return the names of those who were sent a message of this type, as one text."""
        return "".join(name for sent_type, name, _, _ in self.outbox if sent_type == type_)

    def last_sent(self, type_):
        """Return the last message of this type, and the nodes.conf at the moment when it left."""
        *_, data, file = [each for each in self.outbox if each[0] == type_][-1]
        return messages.decode(data), file
