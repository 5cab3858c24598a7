"""A minirabbit cluster whose members run two releases."""

import json
from contextlib import closing, contextmanager
from functools import partial

import httpx
import pika
import pytest

from chaos.planted import Change
from durable.real_disk import RealDisk
from minirabbit.cluster.changes import name_of
from minirabbit.cluster.commands import unpack
from minirabbit.cluster.log_entries import ENTRY_HEADER, FROM_LEADER, TIME
from minirabbit.definitions.catalog import Catalog
from minirabbit.management import limits
from raft.messages import EntryKind
from raft.storage import Store
from tests.contracts.releases.cases import History, Misread
from tests.waiting import until
from tooling.processes.rabbit import rabbit_answers
from tooling.processes.rabbit_cluster import DEADLINE_S, Cluster

ONE, TWO, THREE = "rabbit-1", "rabbit-2", "rabbit-3"
QUORUM = {"x-queue-type": "quorum"}
PERSISTENT = pika.BasicProperties(delivery_mode=2)
EVERYTHING = {"configure": ".*", "write": ".*", "read": ".*"}


class Mixed(Cluster):
    """Three members.  ONE and TWO take snapshots, and THREE keeps the whole log.

    sources   the source that each member runs
    owed      the bodies that each queue must have
    """

    def __init__(self, folder):
        super().__init__(folder, options=["--cluster-pause-after", "60000"])  # a busy machine must close no client
        self.folder, self.sources, self.owed = folder, {}, {}
        self._commands = {name: child.command for name, child in self.children.items()}

    def launch(self, name, source, *options):
        snapshots = [] if name == THREE else ["--cluster-snapshot-after", "100000"]
        command = [*self._commands[name], *snapshots, *options]
        self.sources[name], self.children[name] = source, source.child(name, command, self.folder / f"{name}.log")
        self.start(name)

    def wait_for(self, *names):
        for name in names:
            self.children[name].wait_ready(partial(rabbit_answers, self.ports[name]), DEADLINE_S)

    def replace(self, name, source, *options):
        self.children[name].stop(DEADLINE_S)
        self.launch(name, source, *options)
        self.wait_for(name)

    @contextmanager
    def connected(self, name):
        with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", self.ports[name], heartbeat=0)) as client:
            channel = client.channel()
            channel.confirm_delivery()
            yield channel

    @contextmanager
    def api(self, name):
        """Yield a function that makes a request to the management API, and returns the response."""
        url = f"http://127.0.0.1:{self.management_ports[name]}/api/"
        with httpx.Client(base_url=url, auth=("guest", "guest"), timeout=DEADLINE_S, verify=False) as client:
            yield lambda method, path, body=None: client.request(method, path, json=body).raise_for_status()

    def fill(self, channel, queue, count=3):
        self.owed[queue] = [f"{queue} {number}".encode() for number in range(count)]
        for body in self.owed[queue]:
            channel.basic_publish("", queue, body, PERSISTENT, mandatory=True)

    def check_definitions(self):
        exports = []
        for name in self.names:
            with self.api(name) as ask:
                export = ask("GET", "definitions").json()
            lists = {section: each for section, each in export.items() if isinstance(each, list)}
            exports.append({section: sorted(map(json.dumps, each)) for section, each in lists.items()})
        assert exports == [exports[0]] * 3, "the members have different definitions"

    def check(self):
        """Assert that each member has the same definitions, and gives out the owed messages.  They are requeued."""
        self.check_definitions()
        for name in self.names:
            with self.connected(name) as channel:
                found = {queue: list(iter(lambda q=queue: channel.basic_get(q)[2], None)) for queue in self.owed}
                channel.close()
            assert found == self.owed, f"{name} has other messages"


def definitions(tag):
    """Return a document with a queue, and with two policies for it."""
    policy = {"vhost": "/", "pattern": f"^{tag}$", "definition": {"max-length": 99}}
    return {
        "queues": [{"name": tag, "vhost": "/", "durable": True, "auto_delete": False, "arguments": QUORUM}],
        "policies": [policy | {"name": f"{tag}-{rank}", "priority": rank} for rank in range(2)],
    }


def change_definitions(ask, tag):
    """Create each kind of definition twice, and delete one of the two."""
    limited = {"pattern": "^none$", "definition": {"max-length": 5}}
    for name in tag, f"{tag}-deleted":
        objects = {
            f"vhosts/{name}": {},
            f"users/{name}": {"password": "secret", "tags": "management"},
            f"permissions/{name}/{name}": EVERYTHING,
            f"topic-permissions/{name}/{name}": {"exchange": "amq.topic", "write": "^a", "read": "^b"},
            f"policies/{name}/short": limited,
            f"operator-policies/{name}/short": limited,
            f"vhost-limits/{name}/max-queues": {"value": 9},
            f"user-limits/{name}/max-channels": {"value": 9},
            f"global-parameters/{name}": {"value": name},
        }
        for path, body in objects.items():
            ask("PUT", path, body)
    for path in reversed(objects):
        ask("DELETE", path)


def use_queue(cluster, channel, queue):
    """Send each command that a client can cause to a queue, and leave three messages in it."""
    channel.basic_publish("", queue, b"purged", PERSISTENT)
    channel.queue_purge(queue)
    channel.basic_publish("", queue, b"x" * 600_000, PERSISTENT)  # its delivery needs new credit, and a snapshot is due
    channel.basic_publish("", queue, b"requeued", PERSISTENT)
    deliveries = channel.consume(queue)
    channel.basic_ack(next(deliveries)[0].delivery_tag)
    tag = next(deliveries)[0].delivery_tag
    channel.cancel()
    channel.basic_nack(tag, requeue=True)
    channel.basic_ack(until(lambda: channel.basic_get(queue)[0]).delivery_tag)
    cluster.fill(channel, queue)


def check_blind_copy(cluster, name, other, queue):
    """Publish a message with BCC through the member `name`.  The member `other` must not show that header."""
    with cluster.connected(name) as publisher, cluster.connected(other) as consumer:
        publisher.queue_declare(queue, durable=True, arguments=QUORUM)
        publisher.basic_publish("", queue, b"", pika.BasicProperties(headers={"BCC": ["secret"]}))
        _, properties, _ = consumer.basic_get(queue, auto_ack=True)
    assert "BCC" not in (properties.headers or {}), f"{other} shows the header BCC"


def change_everything(cluster, name, other, tag):
    """Make every kind of replicated change through the member `name`.  `other` is the home of a classic queue."""
    with cluster.api(name) as ask:
        ask("POST", "definitions", definitions(f"{tag}-imported"))
        cluster.check_definitions()
        ask("POST", "definitions", {"exchanges": [{"name": tag, "vhost": "/", "type": "topic", "durable": True}]})
        change_definitions(ask, tag)
    with cluster.connected(other) as channel:
        for queue in "classic", "dead", "deleted":
            channel.queue_declare(f"{tag}-{queue}", durable=True)
    with cluster.connected(name) as channel:
        # Queues of both types, and their bindings.
        cluster.fill(channel, f"{tag}-imported")
        check_blind_copy(cluster, name, other, f"{tag}-blind")
        letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": f"{tag}-dead"}
        at_least_once = {"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
        channel.queue_declare(f"{tag}-quorum", durable=True, arguments=QUORUM | letters | at_least_once)
        channel.queue_bind(f"{tag}-quorum", tag, "a.#")
        channel.exchange_bind(tag, "amq.fanout")
        channel.queue_delete(f"{tag}-deleted")
        channel.queue_declare("", exclusive=True)
        # A message expires by the leader's timer, and its dead letter goes to the other member.
        channel.basic_publish(tag, "a.b", b"expired", pika.BasicProperties(delivery_mode=2, expiration="1"))
        until(lambda: channel.queue_declare(f"{tag}-dead", passive=True).method.message_count)
        # Without at-least-once, a dead letter waits outside its queue, and its home reports it with another command.
        channel.queue_declare(f"{tag}-at-most-once", durable=True, arguments=QUORUM | letters)
        channel.basic_publish("", f"{tag}-at-most-once", b"rejected", PERSISTENT)
        channel.basic_reject(channel.basic_get(f"{tag}-at-most-once")[0].delivery_tag, requeue=False)
        until(lambda: channel.queue_declare(f"{tag}-dead", passive=True).method.message_count == 2)
        cluster.owed[f"{tag}-dead"] = [b"expired", b"rejected"]
        use_queue(cluster, channel, f"{tag}-quorum")
        use_queue(cluster, channel, f"{tag}-classic")
        # The server closes a channel that still has a consumer.
        channel.basic_consume(f"{tag}-imported", lambda *_: None)
        with pytest.raises(pika.exceptions.ChannelClosedByBroker):
            channel.queue_declare("missing", passive=True)


def kinds_in_log(folder):
    """Yield the name of each command and change in a member's log."""
    with closing(Store(RealDisk(), f"{folder}/raft")) as store:
        entries = [entry.data for entry in store.group(0).take().entries if entry.kind is EntryKind.COMMAND]
    for data in entries:
        node, _, number = ENTRY_HEADER.unpack_from(data, TIME.size)
        batch = unpack(data[TIME.size + ENTRY_HEADER.size :])
        if node != FROM_LEADER and number == 0:
            yield f"change {name_of(batch[1])}"
        elif node != FROM_LEADER:
            yield from (f"command {name}" for name, *_ in batch)
            yield from (f"change {name_of(command[2])}" for command in batch if command[0] == "change")


def rolling_upgrade(old, new, folder):
    cluster = Mixed(folder)
    for name, source in {ONE: old, TWO: new, THREE: old}.items():
        cluster.launch(name, source)
    cluster.wait_for(*cluster.names)
    first_leader = cluster.sources[until(cluster.leader)]
    change_everything(cluster, TWO, ONE, "new-first")
    change_everything(cluster, ONE, TWO, "old-first")
    cluster.check()

    # ONE and TWO swap releases, so each reads a snapshot that the other release wrote.  Both load definitions.
    until(lambda: all(list(folder.glob(f"{name}/raft/snapshots/*")) for name in (ONE, TWO)))
    for name, source in (TWO, old), (ONE, new):
        (folder / "loaded.json").write_text(json.dumps(definitions(f"loaded-by-{name}")))
        cluster.replace(name, source, "--load_definitions", str(folder / "loaded.json"))
        with cluster.connected(name) as channel:
            cluster.fill(channel, f"loaded-by-{name}")

    # The other release gets the majority, so that it takes over from a leader that stops.
    cluster.replace(THREE, new if first_leader is old else old)
    while cluster.sources[leader := until(cluster.leader)] is first_leader:
        cluster.replace(leader, first_leader)
    change_everything(cluster, ONE, TWO, "new-second")
    change_everything(cluster, TWO, ONE, "old-second")
    cluster.check()
    cluster.kill(*cluster.names)
    assert not [name for name in cluster.names if "Traceback" in cluster.children[name].log.read_text()]
    return set(kinds_in_log(folder / THREE))


HISTORIES = {
    "a rolling upgrade": History(
        rolling_upgrade,
        covers=("command *", "change *"),
        left_out={
            "change join_again": "only a member that has paused writes it, and these must not pause",
            "change import": "only the logs of releases up to 0.16.0 have it",
            "change join_whole": "only the logs of releases up to 0.16.0 have it",
        },
    )
}
PLANTED_BUGS = {
    "the log has a parameter in a form that only this tree reads": Misread(
        "a rolling upgrade",
        (
            Change(limits.put_global_parameter, 'call["name"], value)', 'call["name"], [value])'),
            Change(
                Catalog.put_global_parameter, "[name] = value", "[name] = value[0] if type(value) is list else value"
            ),
        ),
        "different definitions",
    )
}
