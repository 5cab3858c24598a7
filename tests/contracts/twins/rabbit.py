"""minirabbit's twins: a broker on its message log, and its definitions.

The replica of a cluster is restored from a snapshot at every index in tests/minirabbit/cluster/test_snapshots.py.
"""

import asyncio
from collections import Counter
from random import Random

from chaos.planted import Change
from minirabbit.broker import Broker
from minirabbit.definitions.access import Permission, TopicPermission
from minirabbit.definitions.policies import Policy
from minirabbit.definitions.transfer import export_definitions
from minirabbit.errors import AmqpError
from minirabbit.store import batch_builder, contents, message_log
from minirabbit.store.data_folder import DataFolder
from minirabbit.store.recovery import Recovery
from minirabbit.store.segment_scan import Examined
from minirabbit.virtual_host import VirtualHost
from tests.contracts.twins.twin import KILL, STOP, Twin
from tests.minirabbit.brokers import ManualClock, make_settings, pass_time, publish

QUORUM = {"x-queue-type": "quorum", "x-delivery-limit": 3}


def letters_to(queue):
    return {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}


QUEUES = {
    "plain": {},
    "priorities": {"x-max-priority": 2, **letters_to("plain")},
    "short": {"x-max-length": 4, **letters_to("plain")},
    "expiring": {"x-message-ttl": 5000, **letters_to("rarely read")},
    "quorum": {**QUORUM, **letters_to("short")},
    "at least once": {
        **QUORUM,
        **letters_to("narrow"),
        "x-dead-letter-strategy": "at-least-once",
        "x-overflow": "reject-publish",
    },
    "narrow": {"x-max-length": 2, "x-overflow": "reject-publish"},
    "rarely read": {},
    "transient": {},
}
EXCHANGES = {"d": "direct", "t": "topic", "h": "headers"}


class OneBroker(Twin):
    """A broker on a data folder.  Its clock stands still during a restart."""

    def __init__(self, world, random):
        super().__init__(world, random)
        self.clock = ManualClock()

    async def start(self):
        self.folder = folder = DataFolder(self.disk, "data", later=self.world.loop.call_later, on_broken=self.fail)
        self.log = folder.log
        self.log.segment_bytes, self.log.look_every_s = 1500, 0.3
        self.broker = Broker(
            make_settings(), clock=self.clock, random=Random(1), store=self.log, definitions=folder.definitions
        )
        self.broker.recover()
        folder.pair(Random(1))

    def fail(self, error):
        raise error

    async def stop(self):
        self.folder.close()


class Queues(OneBroker):
    """Messages are acknowledged, requeued, rejected, purged and expired, while segments are copied and deleted.

    A restart requeues what is unacknowledged, and loses a transient queue.  After a kill, any older message may be marked
    as redelivered.  A quorum queue gets its messages back in the order of their publishing, so each is settled at once.
    """

    constants = (message_log, "MANY", 2), (batch_builder, "SHARE_FROM", 100), (contents, "INDEX_EVERY", 400)
    must_meet = ("settled", "emptied", "returned", "bodies", "replaced", "held letters", "ten segments")
    quick, slow = 3, 12

    def __init__(self, world, random):
        super().__init__(world, random)
        self.unacked, self.published, self.published_before_kill = [], 0, 0

    @property
    def host(self):
        return self.broker.virtual_hosts["/"]

    async def start(self):
        await super().start()
        self.unacked = []
        for name in QUEUES:
            self.declare(name)
        self.broker.end_turn()

    def declare(self, name):
        self.host.declare_queue(None, name, durable=name != "transient", arguments=QUEUES[name])

    async def step(self):
        """Run a few requests in one turn, which is one batch of the log."""
        done = []
        for _ in range(self.random.choice([1, 1, 2, 5])):
            action = self.choose(publish=40, get=35, settle=10, purge=4, delete=1, page_out=2)
            name = self.random.choices(list(QUEUES), [5, 3, 3, 2, 4, 4, 2, 0.5, 1])[0]
            done.append((f"{action.__name__} {name}", action(self.host.queues[name])))
        self.broker.end_turn()
        pass_time(self.broker, self.random.choice([0, 0, 0, 1000]))
        await asyncio.sleep(self.random.choice([0, 0.004, 0.06, 0.06, 0.7]))  # for fsyncs and the housekeeping
        return ", ".join(request for request, _ in done), [answer for _, answer in done]

    def publish(self, queue):
        self.published += 1
        body = (b"%d " % self.published).ljust(self.random.choice([10, 10, 300]), b".")
        properties = {"delivery_mode": 2, "priority": self.random.randrange(3)}
        if self.random.random() < 0.2:  # two queues share one message of the log
            properties["headers"] = {"CC": [self.random.choice(list(QUEUES))]}
        return publish(self.host, queue.name, body, **properties)

    def get(self, queue):
        if (entry := queue.get(no_ack=False)) is None:
            return None
        message = entry.message
        is_doubtful = int(message.body.split()[0]) <= self.published_before_kill
        answer = message.address, message.header, message.body, entry.redelivered or is_doubtful
        self.unacked.append((queue, entry))
        if queue.kind == "quorum" or self.random.random() < 0.7:
            self.settle(queue, -1)
        return answer

    def settle(self, _, index=0):
        if self.unacked:
            queue, entry = self.unacked.pop(index)
            self.random.choice([queue.acknowledge, queue.reject, lambda entry: queue.requeue([entry])])(entry)

    def purge(self, queue):
        return queue.purge()

    def delete(self, queue):
        count = self.host.delete_queue(None, queue.name)
        self.declare(queue.name)
        return count

    def page_out(self, queue):
        while queue.page_out():
            pass

    async def prepare(self, ending):
        """Leave the start nothing to drop or to forward, because that would change the bookkeeping."""
        if ending == KILL:
            self.published_before_kill = self.published
        self.requeue([each for each in self.unacked if ending == STOP or each[0].rules.has_message_limits])
        pass_time(self.broker, 1000)

    def requeue(self, deliveries):
        for queue, entry in deliveries:
            self.unacked.remove((queue, entry))
            queue.requeue([entry], channel_closed=True)

    async def forget(self, ending):
        self.requeue(self.unacked[:])
        self.delete(self.host.queues["transient"])

    async def contents(self):
        found = {}
        for name, queue in self.host.queues.items():
            held = (queue.held_letters.ready_count, queue.held_letters.ready_bytes) if queue.held_letters else (0, 0)
            found[name] = queue.ready_count, queue.ready_bytes, queue.persistent_count, held
            self.meet("held letters", any(held))
        return found

    def bookkeeping(self):
        """Return what each segment counts as alive for the durable queues, and the notes that could be deleted too early."""
        segments, durable = (
            self.log.segments,
            {queue.number for queue in self.host.queues.values() if queue.survives_restart},
        )
        files = {segment: Examined(segment.path, self.disk.read(segment.path)).contents for segment in segments}
        self.meet("ten segments", len(segments) >= 10)
        found = {("deliveries", queue): dict(self.log.deliveries.get(queue, {})) for queue in durable}
        for segment, file in files.items():
            self.met |= {
                note for note in ("settled", "emptied", "returned", "bodies", "replaced") if getattr(file, note)
            }
            # Only a segment whose notes are `about` this one stays as long as this one does.
            lasting = [files[other] for other in segments if other is segment or segment in other.about]
            rows = {
                (queue, number) for (queue, _), kept in file.kept.items() if queue in durable for number in kept[::2]
            }
            alive = {row for row in rows if is_alive(segment, *row)}
            counts = {row: count for row in alive if (count := self.log.deliveries.get(row[0], {}).get(row[1]))}
            facts = {
                "alive": alive,
                "held": {queue: count for queue, count in segment.held.items() if queue in durable},
                "alive but not held": segment.alive - sum(segment.held.values()),
                "pinned": Counter(segment.pinned) - Counter(segment.released),
                "letters": sorted(zip(segment.letters, segment.letter_queues, segment.bodies, strict=True)),
                "could revive": {row for row in rows - alive if not any(removes(notes, *row) for notes in lasting)},
                "could lose its count": {
                    row for row in counts if not any(has_count(notes, *row, counts[row]) for notes in lasting)
                },
            }
            if alive and segment is not segments[-1]:
                facts["layout"] = segment.first, segment.end, segment.messages, segment.size, list(segment.index)
            found |= {(segment.serial, name): fact for name, fact in facts.items() if fact}
        return found


def is_alive(segment, queue, number):
    return (
        queue in segment.held
        and number >= segment.emptied.get(queue, 0)
        and number not in segment.settled.get(queue, ())
    )


def removes(notes, queue, number):
    return number in notes.settled.get(queue, ()) or number < notes.emptied.get(queue, 0)


def has_count(notes, queue, number, deliveries):
    returned = notes.returned.get(queue, ())
    return (number, deliveries) in zip(returned[::2], returned[1::2], strict=True)


class Definitions(OneBroker):
    """Virtual hosts, users, policies, exchanges, queues and bindings come and go, and messages are routed by them.

    No exchange is a consistent-hash exchange, whose binding keys must be weights.  test_hash_rows.py restarts those.
    """

    must_meet = ("routed", "an automatic deletion")
    quick, slow = 2, 8

    async def step(self):
        pick, broker = self.random.choice, self.broker
        vhost, user, queue, key = (
            pick(["/"] * 5 + ["other"]),
            pick(["ann", "bob"]),
            pick("pqr"),
            pick(["1", "2", "*", "#"]),
        )
        exchange, other, arguments = (
            pick(list(EXCHANGES)),
            pick(list(EXCHANGES)),
            pick([{}, {"kind": 1}, {"kind": "1"}]),
        )
        host = broker.virtual_hosts.get(vhost) or broker.add_virtual_host(vhost)
        kind, flags = EXCHANGES[exchange], {"durable": True, "auto_delete": self.random.random() < 0.3}
        rules = pick([{"max-length": 2}, {"alternate-exchange": other}])
        policy = Policy(vhost, key, pick([queue, exchange, "."]), rules, pick([0, 1]))
        limits, operator_policy = {"max-queues": pick([2, 9])}, {"pattern": queue, "definition": {"max-length": 1}}
        metadata, topic_permission = {"default_queue_type": pick(["quorum", "classic"])}, TopicPermission(queue, "")
        requests = {
            "declare exchange":     (8, lambda: host.declare_exchange(exchange, kind, **flags).name),
            "declare queue":        (6, lambda: host.declare_queue(None, queue, durable=True).kind),
            "bind queue":           (14, lambda: host.bind_queue(None, queue, exchange, key, arguments)),
            "unbind queue":         (8, lambda: host.unbind_queue(None, queue, exchange, key, arguments)),
            "bind exchange":        (3, lambda: host.bind_exchange(exchange, other, key)),
            "unbind exchange":      (3, lambda: host.unbind_exchange(exchange, other, key)),
            "delete exchange":      (1, lambda: host.delete_exchange(exchange)),
            "delete queue":         (2, lambda: host.delete_queue(None, queue)),
            "publish":              (20, lambda: publish(host, key, b"m", exchange, delivery_mode=2, headers=arguments)),
            "put policy":           (2, lambda: broker.put_policy(policy)),
            "delete policy":        (1, lambda: broker.delete_policy(vhost, key)),
            "put limits":           (1, lambda: broker.put_parameter("vhost-limits", vhost, "limits", limits)),
            "put operator policy":  (1, lambda: broker.put_parameter("operator_policy", vhost, "o", operator_policy)),
            "put user":             (2, lambda: broker.put_user(user, tags=[queue]).name),
            "put permission":       (2, lambda: broker.put_permission(user, vhost, Permission(queue, exchange, ""))),
            "put topic permission": (1, lambda: broker.put_topic_permission(user, vhost, exchange, topic_permission)),
            "delete user":          (0.5, lambda: broker.delete_user(pick([user, "guest"]))),
            "change vhost":         (1, lambda: broker.add_virtual_host(vhost, metadata).name),
            "delete vhost":         (0.3, lambda: broker.delete_virtual_host("other")),
        }  # fmt: skip
        [name] = self.random.choices(list(requests), [weight for weight, _ in requests.values()])
        exchanges = len(host.routing.exchanges)
        try:
            answer = requests[name][1]()
            self.meet("routed", name == "publish" and answer[0])
        except (AmqpError, KeyError) as error:
            answer = repr(error)
        self.meet("an automatic deletion", name == "delete queue" and len(host.routing.exchanges) < exchanges)
        broker.end_turn()
        await asyncio.sleep(0.01)
        return f"{name} in {vhost}, exchange {exchange}", answer

    async def contents(self):
        document = export_definitions(self.broker)
        found = {kind: sorted(map(repr, entries)) for kind, entries in document.items() if isinstance(entries, list)}
        return found | {(queue.host.name, queue.name): queue.ready_count for queue in self.broker.all_queues()}


TWINS = {"queues": Queues, "definitions": Definitions}
PLANTED_BUGS = {
    "a purge note is about no segment": (Queues, 0, Change(Recovery._empty, "source.about.add(segment)", "pass")),
    "an acknowledgement is about no segment": (
        Queues,
        0,
        Change(Recovery._settled_in, "source.about.add(segment)", "pass"),
    ),
    "a requeue note is about no segment": (Queues, 0, Change(Recovery._count_returned, "about - {source}", "()")),
    "a copy would revive what was purged": (
        Queues,
        5,
        Change(Recovery._empty, "segment.emptied[queue] = below", "pass"),
    ),
    "the last segment forgets what was settled": (
        Queues,
        21,
        Change(Recovery._load_segment, "not examined.finished", "False"),
    ),
    "an exchange is no longer auto-delete": (
        Definitions,
        0,
        Change(VirtualHost.restore_exchange, 'value["auto_delete"]', "False"),
    ),
}
