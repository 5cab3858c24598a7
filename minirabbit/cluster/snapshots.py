"""The replicated state as bytes, and back.  A snapshot lets Raft forget its log, and refills a node that is far behind.

    head    one msgpack map: the members, the definitions, each quorum queue without its messages, the consumers, the timers,
            and how many dead letters wait for each classic queue
    rows    msgpack arrays of messages, in the order in which the head counts them.  A large body is in one row only

Encoding a large backlog takes seconds, and meanwhile the queues go on.  So `capture` copies only pointers and small numbers,
at once.  A message never changes, so it can be encoded later, slice by slice.

A restored node must behave like one that has applied every entry.  So the snapshot also says whose turn it is among the
consumers, and in which order timers are due.  This file reads and writes the private attributes of a queue for that.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from io import BytesIO
from itertools import chain, islice
from operator import attrgetter
from typing import TYPE_CHECKING, Any, cast

import msgpack

from minirabbit.cluster.commands import batches, pack
from minirabbit.cluster.log_entries import JoinSettings
from minirabbit.cluster.log_format import OLDEST_FORMAT
from minirabbit.cluster.queue_server import ConsumerStandIn
from minirabbit.cluster.state_machine import Incarnation
from minirabbit.cluster.waiting_letters import WaitingLetters
from minirabbit.definitions import stored
from minirabbit.message import Message
from minirabbit.queues import limits
from minirabbit.queues.entry import Entry
from minirabbit.queues.held_letters import HeldLetters
from minirabbit.queues.queue import Queue
from minirabbit.queues.ready_messages import ReadyMessages
from minirabbit.queues.strict_messages import StrictMessages
from minirabbit.queues.weighted_messages import WeightedMessages
from minirabbit.resources.counters import OF_A_QUEUE
from minirabbit.routing.exchanges import PREDECLARED, Exchange
from minirabbit.store.definitions import DEPTH_MAX
from minirabbit.versions import IMPLIED_VERSION
from minirabbit.wire.types import decode_table, encode_table

if TYPE_CHECKING:
    from minirabbit.cluster.replica import Replica
    from minirabbit.virtual_host import VirtualHost

OF_THE_REPLICA = ("applied", "last_change", "cluster_id", "last_queue")
OF_THE_QUEUE = (
    *("used_at", "ready_count", "ready_bytes", "unacked", "unacked_bytes", "dead_lettered", *OF_A_QUEUE),
    *("_last_position", "may_expire", "expiry_at_ms"),
)
OF_A_PROXY = ("name", "number", "home", "durable", "auto_delete")
OF_A_CONSUMER = ("no_ack", "exclusive", "priority", "prefetch", "credit", "paused", "unacked", "stalled")
OF_AN_ENTRY = ("message", "expires_at_ms", "delivery_count", "position")
"""The attributes that are stored of each kind of object, in this order."""
TIMERS = (limits.on_expiry, limits.catch_up, Queue.delete_when_unused, HeldLetters.forward_soon)
"""What a timer may call.  A snapshot has the position in this list."""

SHARED_BYTES = 1024
"""A body of this size is stored once, even if a thousand queues have it.  Later rows have its number instead."""

Rows = Iterator[tuple[Any, ...]]


# -- taking a snapshot ----------------------------------------------------------------------------------------------------


def capture(replica: Replica) -> Iterator[bytes]:
    """Capture the state of this moment, and return an iterator that encodes it in slices."""
    consumers = {}  # a snapshot names each consumer by its node and its number
    for node, incarnation in replica.machine.incarnations.items():
        for channel in incarnation.clients.channels.values():
            for consumer in channel.consumers.values():
                consumers[consumer] = (node, consumer.number)

    entries: list[Entry] = []  # the members, the queues and the letters add their messages, in the order of the rows
    head = {
        "replica": _get(replica, OF_THE_REPLICA),
        "now_ms": replica.services.now_ms,
        "records": list(replica.broker.records.items()),
        "owners": list(replica.owners),
        "hosts": [_host_state(host) for host in replica.broker.virtual_hosts.values()],
        "members": [(node, *_member_state(each, entries)) for node, each in replica.machine.incarnations.items()],
        "queues": [_queue_state(queue, consumers, entries) for _, queue in sorted(replica.queues.items())],
        "timers": [(at, queue.number, isinstance(queue, HeldLetters), TIMERS.index(callback))
                   for at, queue, callback in replica.services.timers.pending()],
    }  # fmt: skip
    if replica.letters.last_position:  # its rows come after those of the queues
        head["letters"] = _letters_state(replica.letters, entries)
    if replica.ahead_ms:
        head["ahead_ms"] = replica.ahead_ms
    if replica.log_format != OLDEST_FORMAT:
        head["log_format"] = replica.log_format
    if replica.services.version is not IMPLIED_VERSION:
        head["version"] = replica.services.version.name

    # An entry may change before its row is encoded, so its attributes are copied now.
    columns = [list(map(attrgetter(name), entries)) for name in OF_AN_ENTRY]
    return chain([pack(head)], batches(_rows(columns)))


def _get(source: object, names: Iterable[str]) -> Any:
    """Return the values of these attributes as a tuple.  `_set` restores them."""
    return attrgetter(*names)(source)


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
        (*_get(each, OF_A_PROXY), each.owner.key if each.owner else None, _table(each.arguments))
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
    for number, channel in incarnation.clients.channels.items():
        consumers = [
            (each.number, each.tag, cast(Queue, each.queue).number, _get(each, OF_A_CONSUMER))
            for each in channel.consumers.values()
        ]
        unacked = {delivery: entry for delivery, entry in channel.unacked.items() if not entry.queue.deleted}
        entries += unacked.values()
        deliveries = [(delivery, entry.queue.number, _number_of(entry.consumer)) for delivery, entry in unacked.items()]
        channels.append((number, channel.last_delivery, consumers, deliveries))
    return incarnation.id, vars(incarnation.settings), incarnation.last_sequence, incarnation.is_up, channels


def _number_of(consumer: Any) -> int:
    """Return the number of a consumer, or 0 if there is none or it was cancelled."""
    return 0 if consumer is None or consumer.queue is None else int(consumer.number)


def _queue_state(queue: Queue, consumers: dict[Any, tuple[int, int]], entries: list[Entry]) -> tuple[Any, ...]:
    """Return a quorum queue or its held letters, and add the waiting messages to `entries`."""
    line = queue.ready
    subscribers = queue.subscribers
    extras: dict[str, Any] = {}  # what only RabbitMQ 4 has
    if subscribers.is_yielding:
        extras["is_yielding"] = True

    # The messages: the high ones, the returned ones, and all others.
    if isinstance(line, WeightedMessages):
        extras["high"] = line.turn, line.normal_taken, list(line.comes_after)
        entries += line.high.resident
        line = line.normal
    lines = line.all_lines()
    returned = sorted(entry for each in lines for entry in each.returned)
    entries += returned
    for each in lines:
        entries += each.resident
    if isinstance(line, StrictMessages):
        extras["priorities"] = [(each.priority, len(each.resident)) for each in lines if each.resident]

    # The consumers, and whose turn it is.
    by_age = [consumers[each] for each in subscribers.consumers]
    in_turn = [consumers[each] for each in chain(*subscribers._lines)]
    active = [consumers[subscribers.active]] if subscribers.active else []

    held = None
    letters = queue.held_letters
    if letters is not None:
        reached = [(position, sorted(targets)) for position, targets in sorted(letters._reached.items())]
        held = letters._pause_ms, reached, _queue_state(letters, consumers, entries)

    state = queue.number, _get(queue, OF_THE_QUEUE), len(returned), [by_age, in_turn, active], held
    return (*state, extras) if extras else state


def _letters_state(letters: WaitingLetters, entries: list[Entry]) -> tuple[Any, ...]:
    """Return the last position and the count for each target, and add the waiting letters to `entries`."""
    counts = []
    for target, waiting in letters.by_target.items():
        counts.append((target.number, len(waiting)))
        entries += waiting
    return letters.last_position, counts


# -- restoring it ---------------------------------------------------------------------------------------------------------


def restore(replica: Replica, data: bytes) -> None:
    """Replace the whole state of `replica` by a snapshot."""
    stream = msgpack.Unpacker(BytesIO(data), use_list=False, unicode_errors="surrogateescape", max_buffer_size=0)
    head = next(stream)
    rows = _with_bodies(chain.from_iterable(stream))
    broker = replica.broker

    # Begin with nothing but the numbers.
    _set(replica, OF_THE_REPLICA, head["replica"])
    replica.services.now_ms = head["now_ms"]
    replica.ahead_ms = head.get("ahead_ms", 0)
    replica.use_log_format(head.get("log_format", OLDEST_FORMAT))
    replica.use_version(head.get("version", IMPLIED_VERSION.name))
    replica.forget_everything(head["owners"])

    # The definitions come first.  They create the queues, which are empty.
    broker.records = dict(head["records"])
    declarations = [(kind, tuple(key), decode_table(value, DEPTH_MAX)) for (kind, *key), value in head["records"]]
    stored.restore(broker, declarations)
    for name, *definitions in head["hosts"]:
        _restore_host(replica, broker.virtual_hosts[name], *definitions)

    # Fill them with consumers and messages.
    consumers: dict[tuple[int, int], ConsumerStandIn] = {}
    for node, *state in head["members"]:
        _restore_member(replica, node, state, consumers, rows)
    for state in head["queues"]:
        number, *_ = state
        _restore_queue(replica.queues[number], state, consumers, rows)
    _restore_letters(replica, head.get("letters", (0, ())), rows)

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
    for address, header, body, expires_at_ms, deliveries, place in rows:
        if isinstance(body, int):
            body = bodies[body]
        elif len(body) >= SHARED_BYTES:
            bodies.append(body)
        yield address, header, body, expires_at_ms, deliveries, place


def _set(target: object, names: Iterable[str], values: Iterable[Any]) -> None:
    for name, value in zip(names, values, strict=True):
        setattr(target, name, value)


def _arguments(table: bytes) -> dict[str, Any]:
    return decode_table(table, DEPTH_MAX) if table else {}


def _restore_host(replica: Replica, host: VirtualHost, exchanges: Any, queues: Any, bindings: Any) -> None:
    """Restore what `_host_state` has returned."""
    routing = host.routing
    for name, kind, durable, auto_delete, internal, table in exchanges:
        routing.add_exchange(Exchange(name, kind, durable, auto_delete, internal, _arguments(table)))
    host.apply_policies()

    for name, number, home, durable, auto_delete, owner_key, table in queues:
        owner = replica.owners[owner_key] if owner_key else None
        declared = {"durable": durable, "auto_delete": auto_delete, "arguments": _arguments(table), "owner": owner}
        queue = host._new_queue(name, home=home, number=number, **declared)
        host._add_queue(queue)
        if owner:
            owner.exclusive_queues[name] = queue

    for source, to_queue, name, key, table in bindings:
        destination = host.queues[name] if to_queue else routing.exchanges[name]
        routing.bind(source, destination, key, _arguments(table))


def _restore_member(
    replica: Replica, node: int, state: Any, consumers: dict[tuple[int, int], ConsumerStandIn], rows: Rows
) -> None:
    """Restore what `_member_state` has returned, and add the member's consumers to `consumers`."""
    incarnation_id, settings, last_sequence, is_up, channels = state
    clients = replica.new_clients(node, incarnation_id)
    incarnation = Incarnation(incarnation_id, JoinSettings(**settings), clients, last_sequence, is_up)
    replica.machine.incarnations[node] = incarnation
    for channel_number, last_delivery, consumer_states, deliveries in channels:
        channel = clients.channel(channel_number)
        channel.last_delivery = last_delivery
        for number, tag, queue, values in consumer_states:
            consumer = ConsumerStandIn(channel, number, tag)
            channel.consumers[number] = consumer
            consumers[node, number] = consumer
            _set(consumer, OF_A_CONSUMER, values)
            consumer.queue = replica.queues[queue]
        for delivery, queue, number in deliveries:
            entry = _entry(replica.queues[queue], next(rows))
            channel.unacked[delivery] = entry
            entry.consumer = channel.consumers.get(number)


def _restore_queue(queue: Queue, state: Any, consumers: dict[tuple[int, int], ConsumerStandIn], rows: Rows) -> None:
    """Restore what `_queue_state` has returned, and take the queue's messages from `rows`."""
    _, values, returned_count, (by_age, in_turn, active), held, *optional = state
    extras = optional[0] if optional else {}
    _set(queue, OF_THE_QUEUE, values)

    def next_entries(count: int) -> list[Entry]:
        return [_entry(queue, row) for row in islice(rows, count)]

    # The messages: the high ones, the returned ones, and all others.
    line = cast(ReadyMessages, queue.ready)
    high_count = 0
    if "high" in extras:
        turn, normal_taken, comes_after = extras["high"]
        high_count = len(comes_after)
        lines = WeightedMessages(queue, line, turn)
        lines.normal_taken = normal_taken
        lines.comes_after = deque(comes_after)
        lines.high.resident += next_entries(high_count)
        queue.ready = lines
    line.returned += next_entries(returned_count)  # a sorted list is a heap
    if "priorities" in extras:
        queue.ready = StrictMessages(queue)
        for priority, count in extras["priorities"]:
            for entry in next_entries(count):
                entry.priority = priority
                queue.ready.add(entry)
    else:
        line.resident += next_entries(queue.ready_count - high_count - returned_count)

    # The consumers, and whose turn it is.
    subscribers = queue.subscribers
    subscribers.consumers = {consumers[key]: None for key in by_age}
    for key in in_turn:
        subscribers.join(consumers[key])
    subscribers.active = consumers[active[0]] if active else None
    subscribers.is_yielding = "is_yielding" in extras

    if held is not None:
        letters = HeldLetters(queue)
        queue.held_letters = letters
        letters._pause_ms, reached, letters_state = held
        letters._reached = {position: set(targets) for position, targets in reached}
        _restore_queue(letters, letters_state, consumers, rows)


def _restore_letters(replica: Replica, state: Any, rows: Rows) -> None:
    """Restore what `_letters_state` has returned, and take the letters from `rows`."""
    last_position, counts = state
    replica.letters = WaitingLetters(last_position)
    for target, count in counts:
        for address, header, body, _, _, position in islice(rows, count):
            replica.letters.put(replica.proxies[target], Message(address, header, body, persistent=True), position)


def _entry(queue: Queue, row: tuple[Any, ...]) -> Entry:
    address, header, body, expires_at_ms, deliveries, position = row
    entry = Entry(Message(address, header, body, persistent=True), queue, expires_at_ms)
    entry.delivery_count = deliveries
    entry.redelivered = deliveries > 0
    entry.position = position
    queue.large_headers.add(entry)
    return entry
