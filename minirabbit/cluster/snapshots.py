"""The replicated state as bytes, and back.  A snapshot lets Raft forget its log, and refills a node that is far behind.

    head    one msgpack map: the members, the definitions, each quorum queue without its messages, the consumers, the timers
    rows    msgpack arrays of messages, in the order in which the head counts them.  A large body is in one row only

Encoding a large backlog takes seconds, and meanwhile the queues go on.  So `capture` copies only pointers and small numbers,
at once.  A message never changes, so it can be encoded later, slice by slice.

A restored node must behave like one that has applied every entry.  So the snapshot also says whose turn it is among the
consumers, and in which order timers are due.  This file reads and writes the private attributes of a queue for that.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from io import BytesIO
from itertools import chain, islice
from operator import attrgetter
from typing import TYPE_CHECKING, Any, cast

import msgpack

from minirabbit.cluster.commands import batches, pack
from minirabbit.cluster.queue_server import ConsumerStandIn
from minirabbit.definitions import stored
from minirabbit.message import Message
from minirabbit.queues import limits
from minirabbit.queues.entry import Entry
from minirabbit.queues.held_letters import HeldLetters
from minirabbit.queues.queue import Queue
from minirabbit.queues.ready_messages import Line
from minirabbit.queues.weighted_lines import WeightedLines
from minirabbit.resources.counters import OF_A_QUEUE
from minirabbit.routing.exchanges import PREDECLARED, Exchange
from minirabbit.store.definitions import DEPTH_MAX
from minirabbit.versions import DEFAULT_VERSION
from minirabbit.wire.types import decode_table, encode_table

if TYPE_CHECKING:
    from minirabbit.cluster.replica import Incarnation, Replica
    from minirabbit.virtual_host import VirtualHost

OF_THE_REPLICA = ("applied", "last_change", "cluster_id", "last_queue")
OF_THE_QUEUE = (
    *("used_at", "ready", "ready_bytes", "unacked", "unacked_bytes", "dead_lettered", *OF_A_QUEUE),
    *("_last_position", "may_expire", "expiry_at_ms"),
)
OF_A_PROXY = ("name", "number", "home", "durable", "auto_delete")
OF_A_CONSUMER = ("no_ack", "exclusive", "priority", "prefetch", "credit", "paused", "unacked", "stalled")
OF_AN_ENTRY = ("message", "expires_at_ms", "deliveries", "place")
"""The attributes that are stored of each kind of object, in this order."""
TIMERS = (limits.on_expiry, limits.catch_up, Queue.expire, HeldLetters.forward_soon)
"""What a timer may call.  A snapshot has the position in this list."""

SHARED_BYTES = 1024
"""A body of this size is stored once, even if a thousand queues have it.  Later rows have its number instead."""

Rows = Iterator[tuple[Any, ...]]


# -- taking a snapshot ----------------------------------------------------------------------------------------------------


def capture(replica: Replica) -> Iterator[bytes]:
    """Capture the state of this moment, and return an iterator that encodes it in slices."""
    entries: list[Entry] = []
    consumers = {
        consumer: (node, consumer.number)
        for node, incarnation in replica.incarnations.items()
        for channel in incarnation.channels.values()
        for consumer in channel.consumers.values()
    }
    head = {
        "replica": attrgetter(*OF_THE_REPLICA)(replica),
        "now_ms": replica.services.now_ms,
        "records": list(replica.broker.records.items()),
        "owners": list(replica.owners),
        "hosts": [_host_state(host) for host in replica.broker.virtual_hosts.values()],
        "members": [(node, *_member_state(each, entries)) for node, each in replica.incarnations.items()],
        "queues": [_queue_state(queue, consumers, entries) for _, queue in sorted(replica.queues.items())],
        "timers": [(at, queue.number, isinstance(queue, HeldLetters), TIMERS.index(callback))
                   for at, queue, callback in replica.services.timers.pending()],
    }  # fmt: skip
    if replica.ahead_ms:
        head["ahead_ms"] = replica.ahead_ms
    if replica.services.version is not DEFAULT_VERSION:
        head["version"] = replica.services.version.name
    columns = [list(map(attrgetter(name), entries)) for name in OF_AN_ENTRY]
    return chain([pack(head)], batches(_rows(columns)))


def _rows(columns: list[list[Any]]) -> Rows:
    """Yield a row for each entry, from the values that its attributes had."""
    numbers: dict[int, int] = {}  # of the large bodies, by their identity
    for message, expires_at_ms, deliveries, place in zip(*columns, strict=True):
        body = message.body
        if len(body) >= SHARED_BYTES:
            if id(body) in numbers:
                body = numbers[id(body)]
            else:
                numbers[id(body)] = len(numbers)
        yield message.address, message.header, body, expires_at_ms, deliveries, place


def digest(replica: Replica) -> bytes:
    """Return a hash of a snapshot of this moment."""
    return blake2b(b"".join(capture(replica)), digest_size=16).digest()


def _host_state(host: VirtualHost) -> tuple[Any, ...]:
    """Return the exchanges, queues and bindings of a virtual host.  A snapshot has the transient ones too."""
    exchanges = [
        (each.name, each.kind, each.durable, each.auto_delete, each.internal, _table(each.arguments))
        for each in host.routing.exchanges.values()
        if each.name not in PREDECLARED
    ]
    queues = [
        (*attrgetter(*OF_A_PROXY)(each), each.owner and each.owner.key, _table(each.arguments))
        for each in cast("Iterable[Any]", host.queues.values())
    ]
    bindings = [
        (each.source.name, each.to_queue, each.destination.name, each.key, _table(each.arguments))
        for each in host.routing.bindings()
        if each.source.name
    ]
    return host.name, exchanges, queues, bindings


def _table(arguments: Any) -> bytes:
    return encode_table(dict(arguments)) if arguments else b""


def _member_state(incarnation: Incarnation, entries: list[Entry]) -> tuple[Any, ...]:
    """Return an incarnation with its channels, and add their unacknowledged deliveries to `entries`."""
    channels = []
    for number, channel in incarnation.channels.items():
        consumers = [
            (each.number, each.tag, cast(Queue, each.queue).number, attrgetter(*OF_A_CONSUMER)(each))
            for each in channel.consumers.values()
        ]
        unacked = {delivery: entry for delivery, entry in channel.unacked.items() if not entry.queue.deleted}
        entries += unacked.values()
        deliveries = [(delivery, entry.queue.number, _number_of(entry.consumer)) for delivery, entry in unacked.items()]
        channels.append((number, channel.last_delivery, consumers, deliveries))
    return incarnation.id, vars(incarnation.settings), incarnation.last_number, incarnation.is_up, channels


def _number_of(consumer: Any) -> int:
    """Return the number of a consumer, or 0 if there is none or it was cancelled."""
    return 0 if consumer is None or consumer.queue is None else int(consumer.number)


def _queue_state(queue: Queue, consumers: dict[Any, tuple[int, int]], entries: list[Entry]) -> tuple[Any, ...]:
    """Return a quorum queue or its held letters, and add the waiting messages to `entries`."""
    line = queue.waiting
    subscribers = queue.subscribers
    later: dict[str, Any] = {"is_yielding": True} if subscribers.is_yielding else {}  # what only RabbitMQ 4.2 has
    if isinstance(line, WeightedLines):
        later["high"] = line.turn, line.normal_taken, list(line.comes_after)
        entries += line.high.near
        line = line.normal
    assert isinstance(line, Line)
    entries += sorted(line.returned)
    entries += line.near
    turns = (subscribers.consumers, chain(*subscribers._lines), [subscribers.active] if subscribers.active else [])
    order = [[consumers[consumer] for consumer in group] for group in turns]
    held = None
    if (letters := queue.held_letters) is not None:
        reached = [(position, sorted(targets)) for position, targets in sorted(letters._reached.items())]
        held = letters._pause_ms, reached, _queue_state(letters, consumers, entries)
    state = queue.number, attrgetter(*OF_THE_QUEUE)(queue), len(line.returned), order, held
    return (*state, later) if later else state


# -- restoring it ---------------------------------------------------------------------------------------------------------


def restore(replica: Replica, data: bytes) -> None:
    """Replace the whole state of `replica` by a snapshot."""
    stream = msgpack.Unpacker(BytesIO(data), use_list=False, unicode_errors="surrogateescape", max_buffer_size=0)
    head = next(stream)
    rows = _with_bodies(chain.from_iterable(stream))
    broker = replica.broker

    # Begin with nothing but the numbers.
    _set(replica, OF_THE_REPLICA, head["replica"])
    replica.services.now_ms, replica.ahead_ms = head["now_ms"], head.get("ahead_ms", 0)
    replica.use_version(head.get("version", DEFAULT_VERSION.name))
    replica.forget_everything(head["owners"])

    # The definitions come first.  They create the queues, which are empty.
    broker.records = dict(head["records"])
    stored.restore(broker, ((key[0], key[1:], decode_table(value, DEPTH_MAX)) for key, value in head["records"]))
    for name, *definitions in head["hosts"]:
        _restore_host(replica, broker.virtual_hosts[name], *definitions)

    # Fill them with consumers and messages.
    consumers: dict[tuple[int, int], ConsumerStandIn] = {}
    for node, *state in head["members"]:
        _restore_member(replica, node, state, consumers, rows)
    for state in head["queues"]:
        _restore_queue(replica.queues[state[0]], state, consumers, rows)

    # Replace the timers that the new queues have set.
    timers = replica.services.timers
    for _, queue, callback in timers.pending():
        timers.cancel(queue, callback)
    for at, number, is_held, position in head["timers"]:
        queue = replica.queues[number]
        timers.at(at, queue.held_letters if is_held else queue, cast(Any, TIMERS[position]))


def _with_bodies(rows: Rows) -> Rows:
    """Yield the rows, with a large body in place of its number."""
    bodies: list[bytes] = []
    for row in rows:
        body = row[2]
        if isinstance(body, int):
            row = (*row[:2], bodies[body], *row[3:])
        elif len(body) >= SHARED_BYTES:
            bodies.append(body)
        yield row


def _set(target: object, names: Iterable[str], values: Iterable[Any]) -> None:
    for name, value in zip(names, values, strict=True):
        setattr(target, name, value)


def _arguments(table: bytes) -> dict[str, Any]:
    return decode_table(table, DEPTH_MAX) if table else {}


def _restore_host(replica: Replica, host: VirtualHost, exchanges: Any, queues: Any, bindings: Any) -> None:
    routing = host.routing
    for name, kind, durable, auto_delete, internal, table in exchanges:
        routing.add_exchange(Exchange(name, kind, durable, auto_delete, internal, _arguments(table)))
    host.apply_policies()
    for name, number, home, durable, auto_delete, key, table in queues:
        owner = key and replica.owners[key]
        declared = {"durable": durable, "auto_delete": auto_delete, "arguments": _arguments(table), "owner": owner}
        queue = host._new_queue(name, home=home, number=number, **declared)
        host._add_queue(queue)
        if owner:
            owner.exclusive_queues[name] = queue
    for source, to_queue, name, key, table in bindings:
        routing.bind(source, host.queues[name] if to_queue else routing.exchanges[name], key, _arguments(table))


def _restore_member(
    replica: Replica, node: int, state: Any, consumers: dict[tuple[int, int], ConsumerStandIn], rows: Rows
) -> None:
    incarnation_id, settings, last_number, is_up, channels = state
    incarnation = replica.add_incarnation(node, incarnation_id, settings)
    incarnation.last_number = last_number
    incarnation.is_up = is_up
    for channel_number, last_delivery, its_consumers, deliveries in channels:
        channel = incarnation.channel(channel_number)
        channel.last_delivery = last_delivery
        for number, tag, queue, values in its_consumers:
            consumer = consumers[node, number] = channel.consumers[number] = ConsumerStandIn(channel, number, tag)
            _set(consumer, OF_A_CONSUMER, values)
            consumer.queue = replica.queues[queue]
        for delivery, queue, number in deliveries:
            entry = channel.unacked[delivery] = _entry(replica.queues[queue], next(rows))
            entry.consumer = channel.consumers.get(number)


def _restore_queue(queue: Queue, state: Any, consumers: dict[tuple[int, int], ConsumerStandIn], rows: Rows) -> None:
    _, values, returned, (all_of_them, in_turn, active), held = state[:5]
    later = dict(*state[5:])
    high = 0
    _set(queue, OF_THE_QUEUE, values)
    line = cast(Line, queue.waiting)
    subscribers = queue.subscribers
    if "high" in later:
        turn, normal_taken, comes_after = later["high"]
        queue.waiting = lines = WeightedLines(queue, line, turn)
        lines.normal_taken, lines.comes_after, high = normal_taken, deque(comes_after), len(comes_after)
        lines.high.near += [_entry(queue, row) for row in islice(rows, high)]
    line.returned += [_entry(queue, row) for row in islice(rows, returned)]  # a sorted list is a heap
    line.near += [_entry(queue, row) for row in islice(rows, queue.ready - high - returned)]
    subscribers.consumers = {consumers[key]: None for key in all_of_them}
    for key in in_turn:
        subscribers.join(consumers[key])
    subscribers.active = consumers[active[0]] if active else None
    subscribers.is_yielding = "is_yielding" in later
    if held is not None:
        queue.held_letters = letters = HeldLetters(queue)
        letters._pause_ms, reached, state = held
        letters._reached = {position: set(targets) for position, targets in reached}
        _restore_queue(letters, state, consumers, rows)


def _entry(queue: Queue, row: tuple[Any, ...]) -> Entry:
    address, header, body, expires_at_ms, deliveries, place = row
    entry = Entry(Message(address, header, body, True), queue, expires_at_ms)
    entry.deliveries, entry.redelivered, entry.place = deliveries, deliveries > 0, place
    return entry
