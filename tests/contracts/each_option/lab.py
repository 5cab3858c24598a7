"""A healthy lab of all servers, and what the words in braces of lines.py stand for.

    {redis}, {kv-2} ...       the port of that node; {management}, {admin} and {controller} are further ports
    {owner}                   a node that holds the key carts/ann
    {new}                     a name that nothing has yet
    {topic}, {group}          a new topic, and a new group with an offset in the topic orders
    {queue}                   a new queue with one message
    {key}, {context}          a new key in the bucket carts, and the context of the newest such key

Real clients make these things, because that costs less than a command.
"""

from contextlib import contextmanager
from itertools import count

from cli.words import SERVERS
from tests.contracts.commands import kafka, kv, rabbit
from tests.contracts.commands.lab import running_lab
from tests.waiting import until

PROJECT = kafka.PROJECT + '[ratelimit]\nrules = "rules.toml"\n'
FILES = {
    "empty.properties": "",
    "definitions.json": '{"queues": [{"name": "imported", "vhost": "/", "durable": true}]}',
    "rules.toml": '[[rules]]\nname = "generous"\nwho = "ip"\nlimit = "1000 per hour"\n',  # a denial has the exit code 1
}
POOL_WITH_STANDBY = """
[pools.with-standby]
backends = ["127.0.0.1:{demo-2}", {{ address = "127.0.0.1:{demo-3}", standby = true }}]
"""


class Placeholders:
    """A mapping for `str.format_map`.  Each use of a word such as {topic} makes a new thing."""

    def __init__(self, lab):
        self._lab = lab
        self._kafka = kafka.Truth(lab)
        self._numbers = count(1)
        self._makers = {
            "topic": self.make_topic,
            "group": self.make_group,
            "queue": self.make_queue,
            "key": self.make_key,
        }
        self._values = {name: row["port"] for name, row in lab.nodes().items()}
        self._values["management"] = lab.port("rabbit", "management")
        self._values["admin"] = lab.port("lb", "admin")
        self._values["controller"] = lab.port("kafka-1") + 1
        self._values["owner"] = kv.ask(lab, "kv-1", "/buckets/carts/keys/ann/copy").json()["owners"][0]

    def __getitem__(self, word):
        if word in self._values:
            return self._values[word]
        name = f"{word}{next(self._numbers)}"
        if word != "new":
            self._makers[word](name)
        return name

    def make_topic(self, name):
        self._kafka.create(name, [[1, 2, 3]], (0, "milk"))

    def make_group(self, name):
        self._kafka.commit(name, "orders", 0)

    def make_queue(self, name):
        with rabbit.real_channel(self._lab, "rabbit") as channel:
            channel.confirm_delivery()
            channel.queue_declare(name, durable=True)
            channel.basic_publish("", name, b"hello")

    def make_key(self, name):
        path = f"/buckets/carts/keys/{name}?pw=all&returnbody=true"
        response = kv.ask(self._lab, "kv-1", path, "PUT", content="milk", headers=kv.TEXT).raise_for_status()
        self._values["context"] = response.headers["X-Riak-Vclock"]


def has_whole_ring(lab):
    """Return whether all nodes of the store see each other in one stable ring.  Until then, a key's owners may change."""
    nodes = sorted(name for name, row in lab.nodes().items() if row["server"] == "kv")
    states = [kv.stats(lab, node) for node in nodes]
    return all(state["ring_stable"] and state["up"] == nodes and not state["refilling"] for state in states)


@contextmanager
def healthy_lab(folder):
    """Yield a lab and its placeholders.  It has the topic orders, the group billing, the queue jobs and the key carts/ann."""
    for name, text in FILES.items():
        (folder / name).write_text(text)

    # The balancer would start the demo backends by itself, but on their default ports.
    with running_lab(folder, (*SERVERS, "demo"), PROJECT) as lab:
        until(lambda: has_whole_ring(lab))
        placeholders = Placeholders(lab)
        placeholders.make_topic("orders")
        placeholders.make_group("billing")
        placeholders.make_queue("jobs")
        placeholders.make_key("ann")
        with (folder / "data/lb/lb.toml").open("a") as file:
            file.write(POOL_WITH_STANDBY.format_map(placeholders))
        lab("lb reload")
        yield lab, placeholders
