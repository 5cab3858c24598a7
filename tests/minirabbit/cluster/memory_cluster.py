"""Three members in one process, without sockets, disks or Raft.  The log is a list, and only the test moves the clock.

A test decides exactly which node hears what, and when.  tests/golden/rabbit/cluster.py has whole nodes in the simulator.
"""

from collections import deque
from random import Random

from minirabbit.cluster import snapshots
from minirabbit.cluster.broker import ClusterBroker
from minirabbit.cluster.changes import encode_change
from minirabbit.cluster.commands import unpack
from minirabbit.cluster.log_entries import ENTRY_HEADER, TIME
from minirabbit.cluster.member import Member
from minirabbit.store.no_log import NoLog
from minirabbit.wire import methods as m
from tests.minirabbit import memory_client
from tests.minirabbit.brokers import ManualClock, MemoryDefinitions, make_settings

QUORUM = {"x-queue-type": "quorum"}
KINDS = {"quorum": QUORUM, "classic": {}}
TICK_MS, LEASE_MS = 500, 5000


class Clock(ManualClock):
    def spent_us(self):
        return 0

    def monotonic_us(self):
        return self.ms * 1000


class Node:
    """A member, together with its `Network` and its `Log`.

    is_frozen  it does nothing
    lags       it applies no entries, and none of its reads succeeds
    is_muted   its proposals are lost
    proposed   all entries that it has proposed
    reads      the reads that have not succeeded yet
    """

    term, may_vote, is_stalled = 1, True, False

    def __init__(self, cluster, name, store=None, **settings):
        self.cluster, self.links, self.inbox = cluster, set(), deque()
        self.is_frozen = self.lags = self.is_muted = False
        self.proposed, self.reads, self.caught_up_with, self.definitions = [], [], [], MemoryDefinitions()
        settings = make_settings(node_name=name, cluster=dict.fromkeys("abc"), **settings)
        random = Random(cluster.random.random())
        self.broker = ClusterBroker(settings, clock=cluster.clock, random=random, store=store or NoLog())
        self.member = member = Member(self.broker, self.definitions)
        self.id, self.replica, self.home = member.id, member.replica, member.home
        self.outboxes = member.forwarder.outboxes
        member.network = member.log = self

    def send(self, to, payload):
        if to in self.links:
            self.cluster.nodes[to].inbox.append((self.id, payload))

    def drop(self, to):
        if to in self.links:
            other = self.cluster.nodes[to]
            self.links.remove(to)
            other.links.remove(self.id)
            self.inbox = deque(each for each in self.inbox if each[0] != to)
            other.inbox.append((self.id, None))
            self.member.on_unlinked(to)

    def propose(self, entry):
        self.proposed.append(entry)
        if not self.is_muted:
            self.cluster.append(entry)

    def read(self, on_success):
        self.reads.append(on_success)

    def keep_leader(self, is_stall_shared):
        pass

    def on_caught_up(self, cluster_id):
        self.caught_up_with.append(cluster_id)

    def turn(self):
        """Do one turn, in the order of server.py.  Return whether more work is left."""
        member, broker, log = self.member, self.broker, self.cluster.log
        broker.begin_turn()
        member.check_lease()
        while self.inbox:
            node, payload = self.inbox.popleft()
            if payload is None:
                member.on_unlinked(node)
            else:
                member.peers[node].heard_ms = member.running_ms
                member.receive(node, payload)
        while not self.lags and self.replica.applied < len(log):
            self.replica.apply(self.replica.applied + 1, log[self.replica.applied])
        while not self.lags and self.reads:
            self.reads.pop(0)()
        broker.go_on()
        member.run_own_commands()
        broker.end_turn()
        is_busy = member.exchange()
        if member.update_alarms():
            broker.look_at_alarms(0, None)
            return True
        return is_busy or bool(broker.busy)

    def has_news(self):
        return self.inbox or (not self.lags and (self.reads or self.replica.applied < len(self.cluster.log)))

    def snapshot(self):
        return b"".join(snapshots.capture(self.replica))

    def change(self, *change):
        """Make a change as the management API does, and return its answer."""
        answer = self.member.change(encode_change(*change))
        self.cluster.settle()
        return answer

    def client(self, **login):
        return Client(self, **login)

    def queue(self, name):
        """Return the real queue of this name, or None if it is on another node."""
        return self.broker.virtual_hosts["/"].queues[name].local

    def queue_names(self):
        return sorted(self.broker.virtual_hosts["/"].queues)


class Cluster:
    """The members a, b and c, which all serve.  The leader is a."""

    def __init__(self, **settings):
        self.clock, self.random, self.log, self.nodes = Clock(), Random(1), [], {}
        for name in "abc":
            self.start(name, **settings)
        self.settle()

    def __iter__(self):
        return iter(self.nodes.values())

    def start(self, name, **settings):
        """Start a node in the place of the one with this name, and return it before its first turn."""
        node = Node(self, name, **settings)
        for other in list(self.nodes[node.id].links) if node.id in self.nodes else ():
            self.nodes[other].drop(node.id)
        self.nodes[node.id] = node
        setattr(self, name, node)
        for other in self:
            if other is not node:
                self.link(node, other)
        node.member.leader = 1
        node.member.join()
        return node

    def link(self, one, other):
        one.links.add(other.id)
        other.links.add(one.id)
        one.member.on_linked(other.id)
        other.member.on_linked(one.id)

    def append(self, entry):
        """Commit an entry, as the leader does."""
        self.log.append(TIME.pack(self.clock.ms) + entry)

    def running(self):
        return [node for node in self if not node.is_frozen]

    def settle(self):
        """Do turns until no node has anything to do."""
        for _ in range(1000):
            are_busy = [node.turn() for node in self.running()]
            if not any(are_busy) and not any(node.has_news() for node in self.running()):
                return
        raise AssertionError("the nodes never come to rest")

    def tick(self, milliseconds=TICK_MS):
        """Move the clock, and then let each node run its timers and do its regular work once."""
        self.clock.ms += milliseconds
        for node in self.running():
            node.broker.begin_turn()
            node.broker.timers.run_due(self.clock.ms)
            node.member.tick()
            next_at = node.replica.services.timers.next_at
            if node.member.leader == node.id and next_at is not None and next_at <= self.clock.ms:
                node.member.let_time_pass()
        self.settle()

    def wait(self, milliseconds):
        """Let this time pass in ticks.  The last one may be shorter."""
        for passed_ms in range(0, milliseconds, TICK_MS):
            self.tick(min(TICK_MS, milliseconds - passed_ms))


class Client(memory_client.Client):
    """A client of one node.  After each write, the cluster does all that follows from it."""

    def __init__(self, node, **login):
        self.node = node
        super().__init__(node.broker, **login)

    def write(self, data):
        self.broker.begin_turn()
        self.session.receive(data)
        self.node.cluster.settle()

    def declare(self, name, arguments=None, durable=True, **flags):
        """Declare a queue, and return its number in the cluster."""
        (reply,) = self.call(m.QueueDeclare(queue=name, durable=durable, arguments=arguments or {}, **flags))
        assert isinstance(reply, m.QueueDeclareOk), reply
        return self.session.vhost.queues[reply.queue].number

    def fill(self, queue, *bodies, **properties):
        """Publish these bodies in one write, and return what came since the last time."""
        self.write(b"".join(memory_client.publishing(body, queue, **properties) for body in bodies))
        return self.received()

    def consume(self, queue, tag="c", **options):
        """Start a consumer, and return the bodies of its first deliveries."""
        reply, *deliveries = self.call(m.BasicConsume(queue=queue, consumer_tag=tag, **options))
        assert reply == m.BasicConsumeOk(tag)
        return bodies_of(deliveries)

    def counts(self, queue):
        """Return the numbers of a queue's ready messages and consumers."""
        (reply,) = self.call(m.QueueDeclare(queue=queue, passive=True))
        return reply.message_count, reply.consumer_count

    def drain(self, queue):
        """Take all ready messages of a queue, and return their bodies."""
        return bodies_of(self.call(*[m.BasicGet(queue=queue, no_ack=True)] * self.counts(queue)[0]))


def bodies_of(deliveries):
    return [body for _, body in deliveries]


def commands_of(entry):
    """Return the batch in an entry that a node has proposed."""
    return unpack(entry[ENTRY_HEADER.size :])
