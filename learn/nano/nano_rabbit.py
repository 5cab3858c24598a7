"""RabbitMQ in one file: exchanges, acknowledgements, prefetch, publisher confirms, a journal and dead letters.

    python nano_rabbit.py    starts a broker, and prints what to type

The idea.  Somebody is responsible for a message at every moment.  The publisher is, until the broker *confirms* it.
The broker is, until a consumer *acknowledges* it.  A message is not deleted when it is delivered.

    publisher ──> exchange ──bindings──> queue: ready ──deliver──> unacknowledged ──ack──> deleted
                                                  ^                    │    │
                                                  └─ the consumer dies ┘    └─reject──> dead-letter exchange

A publisher names an *exchange* and a *routing key*.  A queue's *bindings* say which keys it wants from which exchange.
A consumer may reject a message.  That either requeues it, or makes it a *dead letter*, which is published elsewhere.

Guarantee.  A confirmed message is delivered at least once, even if the broker or a consumer is killed.  For that, the
publisher must ask for confirms and mark the message *persistent*, and the queue must be declared *durable*.  A quorum queue
makes every message persistent.  A message may be delivered twice, since a consumer can die between its work and its ack.

Messages are lost if no binding matches them, or if they are dead letters that no queue takes.  They are lost with their
queue, and an exclusive or auto-delete queue is deleted when its client goes.  With *auto-ack*, a message is deleted as it
is sent, so a crash on either side loses it.  There is one node, so all is lost with its disk.

The requests are the METHODS of part 6.  Any other is refused, and the broker prints why.  It works with pika, aio-pika and
amqplib, and with RabbitMQ's tutorials.  Those declare quorum queues, which have only one replica on this single node.

Left out, and where the full server has it:
    TTL, length limits, priorities, the x-death header    minirabbit/queues/
    headers exchanges, bindings between exchanges         minirabbit/routing/
    transactions, purging, unbinding                      minirabbit/handlers/
    one fsync for many messages, a journal that shrinks   minirabbit/store/
    users and virtual hosts: any password works here      minirabbit/definitions/
    replicated quorum queues                              minirabbit/cluster/
"""

import argparse
import asyncio
import itertools
import json
import logging
import os
import secrets
import signal
import socket
import struct
import sys
from asyncio import StreamReader, StreamWriter
from bisect import insort
from collections import deque
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from enum import IntEnum
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace as Fields  # the fields of a request; METHODS in part 6 lists them
from typing import Any

say = logging.getLogger(__name__).info  # prints what the node decides

HOST = "127.0.0.1"
HEARTBEAT = 60  # seconds; the client may choose another value
MAX_CHANNEL = 2047
MAX_FRAME_BYTES = 128 << 10
MAX_BODY_BYTES = 16 << 20


class Code(IntEnum):
    """AMQP's reply codes.  An error below 500 closes one channel, and any other closes the connection."""

    NO_ROUTE = 312
    ACCESS_REFUSED = 403
    NOT_FOUND = 404
    RESOURCE_LOCKED = 405
    PRECONDITION_FAILED = 406
    FRAME_ERROR = 501
    CHANNEL_ERROR = 504
    UNEXPECTED_FRAME = 505
    NOT_ALLOWED = 530
    NOT_IMPLEMENTED = 540


class AmqpError(Exception):
    def __init__(self, code: Code, text: str) -> None:
        self.code = code
        self.text = f"{code.name} - {text}"[:250]  # it is sent as a `str` field, whose length must fit into one byte


def require(condition: object, otherwise: Code, text: str) -> None:
    """Refuse the client's request with this error, unless the condition holds."""
    if not condition:
        raise AmqpError(otherwise, text)


@dataclass
class Message:
    exchange: str
    routing_key: str
    properties: bytes = b""  # content type, headers and so on; passed on as the publisher encoded them
    body: bytes = b""
    persistent: bool = False
    redelivered: bool = False  # warns the consumer that the work may have been done already


# ---- 1. Exchanges: which queues get a message.  An exchange stores nothing.


def topic_matches(pattern: str, routing_key: str) -> bool:
    """Match words that are separated by dots.  In the pattern, * stands for one word, and # for any number of words."""
    words = routing_key.split(".") if routing_key else []
    parts = pattern.split(".") if pattern else []

    # We cannot know in advance how many words a # takes, so we keep all possibilities.
    counts = {0}  # how many words the parts so far can have matched
    for part in parts:
        next_counts: set[int] = set()
        for count in counts:
            if part == "#":
                next_counts.update(range(count, len(words) + 1))
            elif count < len(words) and part in ("*", words[count]):
                next_counts.add(count + 1)
        counts = next_counts
    return len(words) in counts


EXCHANGE_TYPES: dict[str, Callable[[str, str], bool]] = {
    "direct": lambda binding_key, routing_key: binding_key == routing_key,
    "fanout": lambda binding_key, routing_key: True,
    "topic": topic_matches,
}


@dataclass
class Exchange:
    type: str
    durable: bool


# ---- 2. Queues: which consumer gets a message


@dataclass(eq=False)
class Consumer:
    tag: str
    channel: Channel
    queue: Queue
    auto_ack: bool
    prefetch: int  # the limit of `unacked`; with 0 or auto-ack, the first consumer takes the whole backlog
    unacked: int = 0

    @property
    def has_room(self) -> bool:
        return self.prefetch == 0 or self.unacked < self.prefetch


@dataclass(eq=False)
class Queue:
    name: str
    durable: bool
    auto_delete: bool  # the queue is deleted when its last consumer leaves
    arguments: dict[str, str]
    owner: Connection | None = None  # an exclusive queue belongs to one connection, and is deleted with it
    bindings: set[tuple[str, str]] = field(default_factory=set)  # pairs of an exchange and a binding key
    messages: dict[int, Message] = field(default_factory=dict)  # by id, both the ready and the unacknowledged ones
    ready: deque[int] = field(default_factory=deque)  # the ids that wait for a consumer
    consumers: list[Consumer] = field(default_factory=list)

    def dispatch(self) -> None:
        """Deliver to the consumers in turn, until no message is ready or no consumer has room."""
        while self.ready:
            consumer = next((each for each in self.consumers if each.has_room), None)
            if consumer is None:
                return
            self.consumers.remove(consumer)
            self.consumers.append(consumer)
            consumer.channel.deliver(consumer, self.ready.popleft())

    def requeue(self, message_id: int) -> None:
        """Make an unacknowledged message ready again, at its old place: the ids are in the order of arrival."""
        say(f"message {message_id} returns to its place in {self.name!r}")
        self.messages[message_id].redelivered = True
        insort(self.ready, message_id)


# ---- 3. The broker: each change is an event, and a restart replays the durable events


class Broker:
    def __init__(self, folder: Path) -> None:
        self.exchanges = {f"amq.{kind}": Exchange(kind, durable=True) for kind in EXCHANGE_TYPES}
        self.queues: dict[str, Queue] = {}
        self.last_message_id = 0
        self.journal = Journal(folder / "journal.jsonl")
        for event in self.journal.recover():
            self.apply(event)
        for queue in self.queues.values():
            say(f"recovered {len(queue.messages)} messages in {queue.name!r}")
            queue.ready = deque(queue.messages)
            for message in queue.messages.values():
                message.redelivered = True  # deliveries are not in the journal, so any message may have had one

    def commit(self, event: list[Any], durable: bool) -> None:
        """Make a change.  One that must survive a restart is written to the journal first."""
        if durable:
            self.journal.append(event)
        self.apply(event)

    def apply(self, event: list[Any]) -> None:
        """Change the state in memory, for a new event or for one from the journal."""
        match event:
            case ["exchange", name, kind, durable]:
                self.exchanges[name] = Exchange(kind, durable)
            case ["queue", name, durable, auto_delete, arguments]:
                self.queues[name] = Queue(name, durable, auto_delete, arguments)
            case ["delete queue", name]:
                del self.queues[name]
            case ["bind", name, exchange, binding_key]:
                self.queues[name].bindings.add((exchange, binding_key))
            case ["add", name, message_id, exchange, routing_key, properties, body, persistent]:
                message = Message(exchange, routing_key, bytes.fromhex(properties), bytes.fromhex(body), persistent)
                self.queues[name].messages[message_id] = message
                self.last_message_id = message_id
            case ["remove", name, message_id]:
                del self.queues[name].messages[message_id]

    def is_routed(self, message: Message, queue: Queue) -> bool:
        """Return whether the message's exchange sends it to this queue."""
        if message.exchange == "":  # the default exchange needs no bindings: the routing key names the queue
            return message.routing_key == queue.name
        for exchange_name, binding_key in queue.bindings:
            if exchange_name == message.exchange:
                exchange = self.exchanges[exchange_name]
                matches = EXCHANGE_TYPES[exchange.type]
                if matches(binding_key, message.routing_key):
                    return True
        return False

    def publish(self, message: Message) -> bool:
        """Put a copy of the message into each queue that it is routed to.  Return whether there was any."""
        queues = [queue for queue in self.queues.values() if self.is_routed(message, queue)]
        say(f"exchange {message.exchange!r} routes {message.routing_key!r} to {[queue.name for queue in queues]}")
        content = message.exchange, message.routing_key, message.properties.hex(), message.body.hex()
        for queue in queues:
            message_id = self.last_message_id + 1
            persistent = message.persistent or queue.arguments.get("x-queue-type") == "quorum"
            event = ["add", queue.name, message_id, *content, persistent]
            self.commit(event, durable=queue.durable and persistent)
            queue.ready.append(message_id)
            queue.dispatch()
        return bool(queues)

    def remove(self, queue: Queue, message_id: int) -> None:
        """Delete a message for good."""
        is_in_journal = queue.durable and queue.messages[message_id].persistent
        self.commit(["remove", queue.name, message_id], durable=is_in_journal)

    def dead_letter(self, queue: Queue, message_id: int) -> None:
        """Publish a rejected message to the queue's dead-letter exchange, if it has one."""
        say(f"message {message_id} of {queue.name!r} is rejected")
        message = queue.messages[message_id]
        if (exchange := queue.arguments.get("x-dead-letter-exchange")) is not None:
            routing_key = queue.arguments.get("x-dead-letter-routing-key", message.routing_key)
            self.publish(replace(message, exchange=exchange, routing_key=routing_key))
        self.remove(queue, message_id)  # last, so that a crash in between duplicates the message and does not lose it

    def delete_queue(self, queue: Queue) -> None:
        """Delete a queue with its messages, and tell its consumers."""
        self.commit(["delete queue", queue.name], queue.durable)
        queue.messages.clear()
        queue.ready.clear()
        for consumer in queue.consumers:
            del consumer.channel.consumers[consumer.tag]
            consumer.channel.send("basic_cancel", consumer_tag=consumer.tag, no_wait=True)


# ---- 4. A channel: one conversation with a client, which may have several on one connection
#
# The request Queue.Bind is handled by `on_queue_bind`.


@dataclass
class Delivery:
    queue: Queue
    message_id: int
    consumer: Consumer | None  # None if the client has polled with Basic.Get


class Channel:
    def __init__(self, connection: Connection, number: int) -> None:
        self.connection = connection
        self.broker = connection.broker
        self.number = number
        self.consumers: dict[str, Consumer] = {}
        self.prefetch = 0
        self.unacked: dict[int, Delivery] = {}  # by delivery tag, which is the number of a delivery on this channel
        self.delivery_tags = itertools.count(1)
        self.confirms = False
        self.publish_numbers = itertools.count(1)
        self.incoming: Incoming | None = None  # a publish whose frames are still arriving

    def send(self, method: str, message: Message | None = None, **fields: object) -> None:
        self.connection.send(self.number, method, message, **fields)

    def reply(self, request: Fields, **fields: object) -> None:
        """Answer a request, such as Queue.Bind with Queue.BindOk, unless the client wants no answer."""
        if not getattr(request, "no_wait", False):
            self.send(f"{request.method}_ok", None, **fields)

    # Publishing

    def on_confirm_select(self, request: Fields) -> None:
        self.confirms = True
        self.reply(request)

    def on_basic_publish(self, request: Fields) -> None:
        require(not request.immediate, Code.NOT_IMPLEMENTED, "publishing only if a consumer is waiting")
        if request.exchange:
            self.find_exchange(request.exchange)
        self.incoming = Incoming(Message(request.exchange, request.routing_key), request.mandatory)

    def publish(self, message: Message, mandatory: bool) -> None:
        """Route a message that has arrived whole.  An unroutable one is confirmed too; `mandatory` asks to get it back."""
        routed = self.broker.publish(message)
        if mandatory and not routed:
            self.send("basic_return", message, code=Code.NO_ROUTE, text="NO_ROUTE")
        if self.confirms:  # only now, after the journal's fsync.  A confirm is an ack in the other direction.
            self.send("basic_ack", delivery_tag=next(self.publish_numbers))

    # Consuming

    def on_basic_qos(self, request: Fields) -> None:
        require(
            not request.prefetch_size and not request.shared, Code.NOT_IMPLEMENTED, "prefetch by size or by channel"
        )
        self.prefetch = request.prefetch_count  # for the consumers that start from now on
        self.reply(request)

    def on_basic_consume(self, request: Fields) -> None:
        queue = self.find_queue(request.queue)
        tag = request.consumer_tag or f"amq.ctag-{secrets.token_hex(8)}"
        require(not request.exclusive and not request.arguments, Code.NOT_IMPLEMENTED, "options of consumers")
        require(tag not in self.consumers, Code.NOT_ALLOWED, f"consumer tag {tag!r} is in use")
        self.consumers[tag] = Consumer(tag, self, queue, request.auto_ack, self.prefetch)
        queue.consumers.append(self.consumers[tag])
        self.reply(request, consumer_tag=tag)
        queue.dispatch()

    def deliver(self, consumer: Consumer, message_id: int) -> None:
        say(f"message {message_id} of {consumer.queue.name!r} goes to {consumer.tag!r}")
        delivery = Delivery(consumer.queue, message_id, consumer)
        self.send_delivery("basic_deliver", delivery, consumer.auto_ack, consumer_tag=consumer.tag)

    def on_basic_get(self, request: Fields) -> None:
        queue = self.find_queue(request.queue)
        if queue.ready:
            delivery = Delivery(queue, queue.ready.popleft(), consumer=None)
            self.send_delivery("basic_get_ok", delivery, request.auto_ack, message_count=len(queue.ready))
        else:
            self.send("basic_get_empty")

    def send_delivery(self, method: str, delivery: Delivery, auto_ack: bool, **fields: object) -> None:
        """Send a message to the client.  Unless it is auto-acked, keep it until the client settles it."""
        tag = next(self.delivery_tags)
        message = delivery.queue.messages[delivery.message_id]
        self.send(method, message, delivery_tag=tag, **fields)
        if auto_ack:
            self.broker.remove(delivery.queue, delivery.message_id)
        else:
            self.unacked[tag] = delivery
            if delivery.consumer:
                delivery.consumer.unacked += 1

    def on_basic_ack(self, request: Fields) -> None:
        self.settle(self.tags_up_to(request.delivery_tag, request.multiple), self.broker.remove)

    def on_basic_nack(self, request: Fields) -> None:
        tags = self.tags_up_to(request.delivery_tag, request.multiple)
        if request.requeue:
            self.settle(tags, Queue.requeue)
        else:
            self.settle(tags, self.broker.dead_letter)

    def on_basic_reject(self, request: Fields) -> None:
        self.on_basic_nack(Fields(**vars(request), multiple=False))

    def tags_up_to(self, tag: int, multiple: bool) -> list[int]:
        """Return the tag, and with `multiple` all unacknowledged tags before it.  Tag 0 then means all."""
        if multiple and tag == 0:
            return list(self.unacked)
        require(tag in self.unacked, Code.PRECONDITION_FAILED, f"unknown delivery tag {tag}")
        return [each for each in self.unacked if each <= tag] if multiple else [tag]

    def settle(self, tags: list[int], outcome: Callable[[Queue, int], None]) -> None:
        """End these deliveries with an outcome: remove, requeue or dead-letter.  Their consumers then have room again."""
        deliveries = [self.unacked.pop(tag) for tag in tags]
        for delivery in deliveries:
            if delivery.consumer:
                delivery.consumer.unacked -= 1
            if delivery.message_id in delivery.queue.messages:  # the queue may have been deleted
                outcome(delivery.queue, delivery.message_id)
        for delivery in deliveries:
            delivery.queue.dispatch()

    def on_basic_cancel(self, request: Fields) -> None:
        self.cancel([request.consumer_tag])
        self.reply(request, consumer_tag=request.consumer_tag)

    def cancel(self, consumer_tags: list[str]) -> None:
        """Stop delivering to these consumers.  What they already have stays unacknowledged."""
        for tag in consumer_tags:
            if consumer := self.consumers.pop(tag, None):
                consumer.queue.consumers.remove(consumer)
                if consumer.queue.auto_delete and not consumer.queue.consumers:
                    self.broker.delete_queue(consumer.queue)

    def close(self) -> None:
        """Give the unacknowledged messages back to their queues.  This is why a dead consumer loses nothing."""
        self.cancel(list(self.consumers))
        self.settle(list(self.unacked), Queue.requeue)

    # Declaring.  A declaration creates what is missing, so every client may repeat it.  A passive one only checks.

    def on_exchange_declare(self, request: Fields) -> None:
        name = request.exchange
        if not request.passive:
            require(request.type in EXCHANGE_TYPES, Code.NOT_IMPLEMENTED, f"exchange type {request.type!r}")
            has_options = request.auto_delete or request.internal or request.arguments
            require(not has_options, Code.NOT_IMPLEMENTED, "options of exchanges")
            require(name, Code.ACCESS_REFUSED, "the default exchange cannot be declared")
            if name not in self.broker.exchanges:
                self.broker.commit(["exchange", name, request.type, request.durable], request.durable)

        is_same = self.find_exchange(name) == Exchange(request.type, request.durable)
        require(request.passive or is_same, Code.PRECONDITION_FAILED, f"exchange {name!r} has other settings")
        self.reply(request)

    def on_queue_declare(self, request: Fields) -> None:
        name = request.queue or f"amq.gen-{secrets.token_hex(8)}"
        arguments = decode_arguments(request.arguments)
        durable = request.durable and not request.exclusive
        if arguments.get("x-queue-type") == "quorum":
            is_lasting = durable and not request.auto_delete
            require(
                is_lasting, Code.PRECONDITION_FAILED, "a quorum queue cannot be transient, exclusive or auto-delete"
            )
            say(f"{name!r} is a quorum queue, but there is only one node, so it has one replica")

        settings = [durable, request.auto_delete, arguments]
        if name not in self.broker.queues and not request.passive:
            self.broker.commit(["queue", name, *settings], durable)
            self.broker.queues[name].owner = self.connection if request.exclusive else None

        queue = self.find_queue(name)
        is_same = settings == [queue.durable, queue.auto_delete, queue.arguments]
        require(request.passive or is_same, Code.PRECONDITION_FAILED, f"queue {name!r} has other settings")
        self.reply(request, queue=name, message_count=len(queue.ready), consumer_count=len(queue.consumers))

    def on_queue_bind(self, request: Fields) -> None:
        queue = self.find_queue(request.queue)
        exchange = self.find_exchange(request.exchange)
        event = ["bind", queue.name, request.exchange, request.binding_key]
        self.broker.commit(event, durable=queue.durable and exchange.durable)
        self.reply(request)

    def on_queue_delete(self, request: Fields) -> None:
        queue = self.find_queue(request.queue)
        require(not (request.if_unused and queue.consumers), Code.PRECONDITION_FAILED, "the queue is in use")
        require(not (request.if_empty and queue.ready), Code.PRECONDITION_FAILED, "the queue is not empty")
        message_count = len(queue.ready)
        self.broker.delete_queue(queue)
        self.reply(request, message_count=message_count)

    def find_exchange(self, name: str) -> Exchange:
        require(name in self.broker.exchanges, Code.NOT_FOUND, f"no exchange {name!r}")
        return self.broker.exchanges[name]

    def find_queue(self, name: str) -> Queue:
        require(name in self.broker.queues, Code.NOT_FOUND, f"no queue {name!r}")
        queue = self.broker.queues[name]
        require(queue.owner in (None, self.connection), Code.RESOURCE_LOCKED, f"queue {name!r} is exclusive")
        return queue


# ---- 5. A connection: one socket that carries the frames of many channels.  Channel 0 is the connection itself.


class Connection:
    def __init__(self, broker: Broker, reader: StreamReader, writer: StreamWriter) -> None:
        self.broker = broker
        self.reader = reader
        self.writer = writer
        self.channels: dict[int, Channel] = {}
        self.heartbeat = HEARTBEAT

    async def serve(self) -> None:
        """Handle frames until the client leaves, falls silent, or sends garbage."""
        with closing(self.writer), suppress(OSError, EOFError, TimeoutError, struct.error):
            if await self.reader.readexactly(len(PROTOCOL_HEADER)) != PROTOCOL_HEADER:
                self.writer.write(PROTOCOL_HEADER)  # tell the client which protocol we speak
                return
            self.send(0, "connection_start", major=0, minor=9, properties=server_properties(), mechanisms=b"PLAIN")

            try:
                while not self.writer.is_closing():
                    # A frozen consumer keeps its socket open.  Only its missing heartbeats free its messages.
                    timeout_s = 2 * self.heartbeat or None  # 0 means that heartbeats are off
                    async with asyncio.timeout(timeout_s):
                        kind, number, payload = await read_frame(self.reader)
                    self.on_frame(kind, number, payload)
            except AmqpError as error:
                self.send(0, "connection_close", code=error.code, text=error.text)
            finally:
                self.release()
            await asyncio.sleep(1)  # the client needs an open socket to answer our Connection.Close

    def release(self) -> None:
        """Clean up after a client that is gone: requeue its messages, and delete its exclusive queues."""
        for channel in self.channels.values():  # first, or a requeued message could go to another of our own channels
            channel.cancel(list(channel.consumers))
        for channel in self.channels.values():
            channel.close()
        for queue in list(self.broker.queues.values()):
            if queue.owner is self:
                self.broker.delete_queue(queue)

    def on_frame(self, kind: int, number: int, payload: bytes) -> None:
        """Handle one frame of the channel with this number."""
        channel = self.channels.get(number)  # None after we have closed it; its late frames are dropped
        try:
            if kind == METHOD_FRAME:
                self.on_method(number, channel, decode_method(payload))
            elif channel and channel.incoming:
                incoming = channel.incoming
                is_whole = incoming.add_frame(kind, payload)
                if is_whole:
                    channel.incoming = None
                    channel.publish(incoming.message, incoming.mandatory)
        except AmqpError as error:
            say(error.text)
            if error.code >= 500:  # `serve` closes the whole connection
                raise
            self.channels.pop(number).close()
            self.send(number, "channel_close", code=error.code, text=error.text)

    def on_method(self, number: int, channel: Channel | None, request: Fields) -> None:
        """Handle the handshake, and the opening and closing of channels.  Hand any other request to its channel."""
        match request.method:
            case "connection_start_ok":
                self.send(0, "connection_tune", channel_max=MAX_CHANNEL, frame_max=MAX_FRAME_BYTES, heartbeat=HEARTBEAT)
            case "connection_tune_ok":
                self.heartbeat = request.heartbeat
            case "connection_open":
                self.send(0, "connection_open_ok")
                self.send_heartbeats()
            case "connection_close":
                self.send(0, "connection_close_ok")
                self.writer.close()
            case "channel_open":
                require(channel is None, Code.CHANNEL_ERROR, "the channel is open already")
                self.channels[number] = Channel(self, number)
                self.send(number, "channel_open_ok")
            case "channel_close":
                if channel:
                    self.channels.pop(number).close()
                self.send(number, "channel_close_ok")
            case method if channel:
                require(hasattr(channel, f"on_{method}"), Code.NOT_IMPLEMENTED, method)
                getattr(channel, f"on_{method}")(request)

    def send(self, number: int, method: str, message: Message | None = None, **fields: object) -> None:
        """Send a method.  If it carries a message, fields such as the routing key are taken from that."""
        if message:
            method_frame = encode_method(number, method, vars(message) | fields)
            self.writer.write(method_frame + encode_content(number, message))
        else:
            self.writer.write(encode_method(number, method, fields))

    def send_heartbeats(self) -> None:
        if self.heartbeat and not self.writer.is_closing():
            self.writer.write(encode_frame(HEARTBEAT_FRAME, 0, b""))
            asyncio.get_running_loop().call_later(self.heartbeat / 2, self.send_heartbeats)


# ---- 6. AMQP 0-9-1 on the wire, and the disk
#
# A frame is:  kind (1 byte), channel (2), size (4), payload, 0xCE.  AMQP calls its requests and replies "methods".
# A message is a method frame, a header frame with the size and the properties, and any number of body frames.

PROTOCOL_HEADER = b"AMQP\x00\x00\x09\x01"
FRAME_START = struct.Struct(">BHI")  # kind, channel, size
FRAME_END = b"\xce"
METHOD_FRAME = 1
HEADER_FRAME = 2
BODY_FRAME = 3
HEARTBEAT_FRAME = 8
BODY_PIECE_BYTES = 4096 - FRAME_START.size - len(FRAME_END)  # every client must accept frames of 4096 bytes
BASIC_CLASS = 60  # the class id of the methods that carry a message
PERSISTENT = 2  # the delivery mode of a message that must survive a restart
INTEGERS = {"u8": ">B", "u16": ">H", "u32": ">I", "u64": ">Q"}

# Each method has a class id, a method id and fields.  A `str` has a length of one byte before it, and `bytes` one of four.
# The flags of `a,b:bits` share a byte.  We do not use the fields that are named `_`.
METHODS = {
    "connection_start": (10, 10, "major:u8 minor:u8 properties:bytes mechanisms:bytes _:bytes"),
    "connection_start_ok": (10, 11, ""),
    "connection_tune": (10, 30, "channel_max:u16 frame_max:u32 heartbeat:u16"),
    "connection_tune_ok": (10, 31, "_:u16 _:u32 heartbeat:u16"),
    "connection_open": (10, 40, ""),
    "connection_open_ok": (10, 41, "_:str"),
    "connection_close": (10, 50, "code:u16 text:str _:u16 _:u16"),
    "connection_close_ok": (10, 51, ""),
    "channel_open": (20, 10, ""),
    "channel_open_ok": (20, 11, "_:bytes"),
    "channel_close": (20, 40, "code:u16 text:str _:u16 _:u16"),
    "channel_close_ok": (20, 41, ""),
    "exchange_declare": (40, 10, "_:u16 exchange:str type:str passive,durable,auto_delete,internal,no_wait:bits "
                                 "arguments:bytes"),
    "exchange_declare_ok": (40, 11, ""),
    "queue_declare": (50, 10, "_:u16 queue:str passive,durable,exclusive,auto_delete,no_wait:bits arguments:bytes"),
    "queue_declare_ok": (50, 11, "queue:str message_count:u32 consumer_count:u32"),
    "queue_bind": (50, 20, "_:u16 queue:str exchange:str binding_key:str no_wait:bits"),
    "queue_bind_ok": (50, 21, ""),
    "queue_delete": (50, 40, "_:u16 queue:str if_unused,if_empty,no_wait:bits"),
    "queue_delete_ok": (50, 41, "message_count:u32"),
    "basic_qos": (60, 10, "prefetch_size:u32 prefetch_count:u16 shared:bits"),
    "basic_qos_ok": (60, 11, ""),
    "basic_consume": (60, 20, "_:u16 queue:str consumer_tag:str _,auto_ack,exclusive,no_wait:bits arguments:bytes"),
    "basic_consume_ok": (60, 21, "consumer_tag:str"),
    "basic_cancel": (60, 30, "consumer_tag:str no_wait:bits"),
    "basic_cancel_ok": (60, 31, "consumer_tag:str"),
    "basic_publish": (60, 40, "_:u16 exchange:str routing_key:str mandatory,immediate:bits"),
    "basic_return": (60, 50, "code:u16 text:str exchange:str routing_key:str"),
    "basic_deliver": (60, 60, "consumer_tag:str delivery_tag:u64 redelivered:bits exchange:str routing_key:str"),
    "basic_get": (60, 70, "_:u16 queue:str auto_ack:bits"),
    "basic_get_ok": (60, 71, "delivery_tag:u64 redelivered:bits exchange:str routing_key:str message_count:u32"),
    "basic_get_empty": (60, 72, "_:str"),
    "basic_ack": (60, 80, "delivery_tag:u64 multiple:bits"),
    "basic_reject": (60, 90, "delivery_tag:u64 requeue:bits"),
    "basic_nack": (60, 120, "delivery_tag:u64 multiple,requeue:bits"),
    "confirm_select": (85, 10, "no_wait:bits"),
    "confirm_select_ok": (85, 11, ""),
}  # fmt: skip
METHOD_NAMES = {(class_id, method_id): name for name, (class_id, method_id, _) in METHODS.items()}
# The layout of a message's properties, up to the last one that the broker needs.  It ignores those named "_".
FIRST_PROPERTIES = "_:str _:str _:bytes delivery_mode:u8 _:u8 _:str _:str expiration:str"


def fields_of(layout: str) -> list[list[str]]:
    """Return the name and the kind of each field in a layout such as "code:u16 text:str"."""
    return [word.split(":") for word in layout.split()]


def decode(kind: str, source: BytesIO) -> Any:
    """Read one field."""
    if kind == "str":
        length = decode("u8", source)
        return source.read(length).decode("latin-1")
    if kind == "bytes":
        length = decode("u32", source)
        return source.read(length)
    integer = struct.Struct(INTEGERS[kind])
    (value,) = integer.unpack(source.read(integer.size))
    return value


def encode(kind: str, value: Any) -> bytes:
    """Encode one field.  None is sent as zero or empty."""
    if kind == "str":
        text: str = value or ""
        return encode("u8", len(text)) + text.encode("latin-1")
    if kind == "bytes":
        data: bytes = value or b""
        return encode("u32", len(data)) + data
    return struct.pack(INTEGERS[kind], value or 0)


def decode_method(payload: bytes) -> Fields:
    """Decode the payload of a method frame: a class id, a method id, and the fields."""
    source = BytesIO(payload)
    ids = decode("u16", source), decode("u16", source)
    require(ids in METHOD_NAMES, Code.NOT_IMPLEMENTED, f"method {ids}")
    method = METHOD_NAMES[ids]
    _, _, layout = METHODS[method]

    fields = {}
    for name, kind in fields_of(layout):
        if kind == "bits":
            bits = decode("u8", source)
            for position, flag in enumerate(name.split(",")):
                fields[flag] = bool(bits & (1 << position))
        else:
            fields[name] = decode(kind, source)
    return Fields(method=method, **fields)


def encode_method(channel: int, method: str, fields: dict[str, Any]) -> bytes:
    class_id, method_id, layout = METHODS[method]
    payload = struct.pack(">HH", class_id, method_id)
    for name, kind in fields_of(layout):
        payload += encode("u8" if kind == "bits" else kind, fields.get(name))  # no method that we send has two flags
    return encode_frame(METHOD_FRAME, channel, payload)


def decode_arguments(table: bytes) -> dict[str, str]:
    """Decode the arguments of a queue.  An entry of a table is a name, a letter for the type, and a value."""
    source = BytesIO(table)
    arguments = {}
    while source.tell() < len(table):
        name = decode("str", source)
        is_string = source.read(1) == b"S"
        is_known = name in ("x-dead-letter-exchange", "x-dead-letter-routing-key", "x-queue-type")
        require(is_known and is_string, Code.NOT_IMPLEMENTED, f"queue argument {name!r}")
        arguments[name] = decode("bytes", source).decode("latin-1")
        # A delivery carries its exchange and its routing key as `str` fields, whose length must fit into one byte.
        require(len(arguments[name]) < 256, Code.PRECONDITION_FAILED, f"{name} is too long")

    queue_type = arguments.setdefault("x-queue-type", "classic")
    require(queue_type in ("classic", "quorum"), Code.NOT_IMPLEMENTED, f"queue type {queue_type!r}")
    if queue_type == "classic":  # that is the default, so it equals a declaration without a type
        del arguments["x-queue-type"]
    return arguments


def server_properties() -> bytes:
    """Return the table that tells clients which of RabbitMQ's extensions we have.  F marks a table, and t a boolean."""
    extensions = ("publisher_confirms", "basic.nack", "consumer_cancel_notify")
    capabilities = b"".join(encode("str", name) + b"t\x01" for name in extensions)
    return encode("str", "capabilities") + b"F" + encode("bytes", capabilities)


def decode_properties(encoded: bytes) -> dict[str, Any]:
    """Decode a message's FIRST_PROPERTIES.  The broker needs none of the later ones."""
    source = BytesIO(encoded)
    flags = decode("u16", source)  # one bit for each property that is present, from the highest bit down
    properties = {}
    for position, (name, kind) in enumerate(fields_of(FIRST_PROPERTIES)):
        if flags & (0x8000 >> position):
            properties[name] = decode(kind, source)
    return properties


@dataclass
class Incoming:
    """A published message whose frames are still arriving."""

    message: Message
    mandatory: bool
    size: int | None = None  # known from the header frame on

    def add_frame(self, kind: int, payload: bytes) -> bool:
        """Take the header frame or a body frame, and return whether the message is whole."""
        expected = HEADER_FRAME if self.size is None else BODY_FRAME
        require(kind == expected, Code.UNEXPECTED_FRAME, f"kind {kind}")
        if self.size is None:
            # A header is:  class id (2 bytes), unused (2), size of the body (8), properties.
            self.size = int.from_bytes(payload[4:12])
            self.message.properties = payload[12:]
            require(self.size <= MAX_BODY_BYTES, Code.PRECONDITION_FAILED, "the message is too large")
            properties = decode_properties(self.message.properties)
            require("expiration" not in properties, Code.NOT_IMPLEMENTED, "messages that expire")
            self.message.persistent = properties.get("delivery_mode") == PERSISTENT
        else:
            self.message.body += payload
        return len(self.message.body) >= self.size


def encode_content(channel: int, message: Message) -> bytes:
    """Return the header frame and the body frames of a message."""
    header = struct.pack(">HxxQ", BASIC_CLASS, len(message.body)) + message.properties
    frames = [encode_frame(HEADER_FRAME, channel, header)]
    for start in range(0, len(message.body), BODY_PIECE_BYTES):
        piece = message.body[start : start + BODY_PIECE_BYTES]
        frames.append(encode_frame(BODY_FRAME, channel, piece))
    return b"".join(frames)


def encode_frame(kind: int, channel: int, payload: bytes) -> bytes:
    return FRAME_START.pack(kind, channel, len(payload)) + payload + FRAME_END


async def read_frame(reader: StreamReader) -> tuple[int, int, bytes]:
    kind, channel, size = FRAME_START.unpack(await reader.readexactly(FRAME_START.size))
    require(size <= MAX_FRAME_BYTES, Code.FRAME_ERROR, "the frame is too large")
    payload = await reader.readexactly(size)
    require(await reader.readexactly(1) == FRAME_END, Code.FRAME_ERROR, "the frame has no end marker")
    return kind, channel, payload


class Journal:
    """An append-only file with one line of JSON for each record."""

    def __init__(self, path: Path) -> None:
        self.path = path
        path.touch()
        if os.name == "posix":  # Windows cannot open a folder
            folder = os.open(path.parent, os.O_RDONLY)
            os.fsync(folder)  # a file's own fsync does not make its name durable
            os.close(folder)

    def recover(self) -> list[Any]:
        """Return all records.  Cut off a last line that a crash has torn: nobody got a reply for that one."""
        data = self.path.read_bytes()
        whole = data[: data.rfind(b"\n") + 1]
        os.truncate(self.path, len(whole))
        return [json.loads(line) for line in whole.splitlines()]

    def append(self, record: object) -> None:
        try:
            with self.path.open("a") as file:
                file.write(json.dumps(record) + "\n")
                file.flush()  # from this process to the kernel
                os.fsync(file)  # from the kernel to the disk
        except OSError as error:  # going on would append good lines behind a torn one
            say(f"cannot write to the disk: {error}")
            os._exit(1)


# ---- 7. Starting

TRY_IT = """ready

Try, in another terminal, in a Python that has pika.  A prompt cannot send heartbeats, so they are off.
    import pika
    channel = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", {port}, heartbeat=0)).channel()
    channel.confirm_delivery()
    channel.queue_declare("jobs", durable=True)
    channel.basic_publish("", "jobs", b"pack order 1", pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent))
    print(channel.basic_get("jobs"))
Then type `kill -9 {pid}`, start this file again, and reconnect.  The job is still there: you never acknowledged it.
"""


async def run_node(port: int, folder: Path) -> None:
    listener = socket.create_server((HOST, port))  # first, so that a second start fails before it touches the files
    folder.mkdir(parents=True, exist_ok=True)
    broker = Broker(folder)
    server = await asyncio.start_server(
        lambda reader, writer: Connection(broker, reader, writer).serve(), sock=listener
    )
    say(TRY_IT.format(port=port, pid=os.getpid()))
    await server.serve_forever()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--port", type=int, default=5700)
    parser.add_argument("--dir", type=Path, help="the folder for the data")
    parser.add_argument("--peers", type=int, nargs="+", help="the ports of all nodes; this server has only one")
    options = parser.parse_args()
    if options.peers not in (None, [options.port]):
        parser.error("this server has one node, so --peers can name only its --port")
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # there is no graceful shutdown: every stop is a crash
    logging.basicConfig(stream=sys.stdout, level=logging.INFO, format=f"[{options.port}] %(message)s")
    try:
        asyncio.run(run_node(options.port, options.dir or Path(f"nano-data/rabbit-{options.port}")))
    except (OSError, OverflowError, ValueError) as error:
        sys.exit(f"[{options.port}] cannot start: {error}")


if __name__ == "__main__":
    main()
