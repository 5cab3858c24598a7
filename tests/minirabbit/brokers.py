"""A broker in memory for tests, with a clock that only the test advances."""

from random import Random

import pytest

from minirabbit.broker import Broker
from minirabbit.message import Message, address_of
from minirabbit.settings.options import OPTIONS
from minirabbit.store.definitions import Definitions
from minirabbit.store.message_log import MessageLog
from minirabbit.store.no_log import NoLog
from minirabbit.wire.properties import make_header, properties_of


class ManualClock:
    """Stands still until a test sets `ms`."""

    def __init__(self):
        self.ms = 1_700_000_000_000

    def now_ms(self):
        return self.ms


def make_settings(**changes):
    """RabbitMQ's defaults but for `changes`."""
    settings = OPTIONS.load()
    for name, value in changes.items():
        assert hasattr(settings, name), name
        setattr(settings, name, value)
    return settings


def make_broker(definitions=None, store=None, **settings):
    """A started broker with the default virtual host and user."""
    broker = Broker(
        make_settings(**settings),
        clock=ManualClock(),
        random=Random(1),
        store=store or NoLog(),
        definitions=definitions,
    )
    broker.recover()
    return broker


def broker_on(disk, after_ms=0, **settings):
    """A started broker with a real message log on a simulated disk.  The log's own timers never fire."""
    definitions = Definitions(disk, "definitions")
    log = MessageLog(disk, "messages", definitions, later=lambda seconds, callback: None, on_broken=pytest.fail)
    clock = ManualClock()
    clock.ms += after_ms
    broker = Broker(make_settings(**settings), clock=clock, random=Random(1), store=log, definitions=definitions)
    broker.recover()
    return broker


def publish(host, key, body=b"", exchange="", **properties):
    """Publish into a virtual host, as a channel does; returns the names of the queues, and whether all accepted."""
    message = Message(address_of(exchange, key), make_header(len(body), **properties), body)
    message.persistent = properties_of(message.header).persistent
    queues, accepted = host.publish(message, properties_of(message.header), host.exchange(exchange), key)
    return sorted(queue.name for queue in queues), accepted


def take(host, queue):
    """The next message of a queue, or None; it counts as acknowledged."""
    entry = host.queue(None, queue).get(no_ack=True)
    return entry and entry.message


def pass_time(broker, milliseconds):
    """End the turn and advance the clock, with a turn for the timers whenever one is due."""
    until = broker.clock.ms + milliseconds
    broker.end_turn()
    while (next_at := broker.timers.next_at) is not None and next_at <= until:
        broker.clock.ms = max(broker.clock.ms, next_at)
        broker.begin_turn()
        broker.timers.run_due(broker.now_ms)
        broker.end_turn()
    broker.clock.ms = until
    broker.begin_turn()


class MemoryDefinitions:
    """What `store.definitions` keeps, without a disk."""

    def __init__(self):
        self.kept = {}

    def put(self, kind, key, value):
        self.kept[kind, key] = value

    def drop(self, kind, key):
        self.kept.pop((kind, key), None)

    def everything(self):
        return [(kind, key, value) for (kind, key), value in self.kept.items()]
