"""The loops of minirabbit, and its methods with odd values."""

import asyncio
import json
import math
from contextlib import suppress
from urllib.parse import quote

from chaos.planted import Change
from minirabbit.connections.session import Session
from minirabbit.definitions.transfer import export_definitions
from minirabbit.management.views import as_json
from minirabbit.queues import limits
from minirabbit.queues.held_letters import HeldLetters
from minirabbit.server import Server
from minirabbit.virtual_host import VirtualHost
from tests.contracts.bystander.cases import ODD, Loop, OddValues, strict_json
from tests.contracts.cases import Exempt
from tests.contracts.servers.rabbit.subjects import TO_DEAD, Rabbit, declare
from tests.contracts.subject import Refused, recorded
from tests.minirabbit.management.rig import site
from tests.minirabbit.queues.rig import SAFE
from tests.waiting import eventually


class Roomy(Rabbit):
    segment_bytes = 1024 * 1024


async def the_other_message_is_dead_lettered(subject, bug, arguments=()):
    """Two queues get a message in the same turn, so both expire in the same turn."""
    async with subject.client() as client:
        await declare(client, "dead")
        for name in "ab":
            await declare(client, name, {"x-message-ttl": 100, **TO_DEAD, **dict(arguments)})
            await client.call("queue.bind", 0, name, "amq.fanout", "", False, {})
        await client.call("basic.consume", 0, "dead", "", False, True, False, False, {})
        client.publish("amq.fanout", "", b"late", False, {})
        await asyncio.sleep(0.05)
        bug.arm()
        assert await client.receive(0.2)


async def the_other_held_letter_arrives(subject, bug):
    """Two quorum queues dead-letter a message in the same turn.  The one that fails keeps its letter, and tries again."""
    await the_other_message_is_dead_lettered(subject, bug, SAFE)
    await bug.until_repeated()
    await asyncio.sleep(3)
    assert bug.failures < 20


async def the_other_connection_is_checked(subject, bug):
    async with subject.client(), subject.client():
        bug.arm()
        await bug.until_repeated()
        await bug.until_another_is_served()


LOOPS = {
    "timers": Loop(Rabbit, limits, "catch_up", the_other_message_is_dead_lettered),
    "dead letters": Loop(
        Rabbit, VirtualHost, "publish_dead_letter", the_other_message_is_dead_lettered, lambda host, queue, *_: queue
    ),
    "reading held dead letters": Loop(Rabbit, HeldLetters, "take", the_other_held_letter_arrives),
    "forwarding held dead letters": Loop(
        Rabbit, VirtualHost, "forward_letter", the_other_held_letter_arrives, lambda host, queue, *_: queue
    ),
    "the checks of connections": Loop(Rabbit, Session, "tick", the_other_connection_is_checked),
    "the timers and dead letters of a cluster's quorum queues": Exempt("They run while the replicated log is applied."),
    "the tick of a cluster's member": Exempt(
        "It serves no single client.  After a failure, the next tick tries again."
    ),
    "the housekeeping of the message log": Exempt(
        "No client waits for it.  After a failure, the next look tries again."
    ),
}

NUMBER_OF = {"-1": -1, "1e400": math.inf, str(2**63 - 1): 2**63 - 1, str(2**64): 2**64}
ARGUMENTS = (
    "x-message-ttl",
    "x-expires",
    "x-max-length",
    "x-max-priority",
    "x-dead-letter-routing-key",
    "x-queue-type",
)


async def send(subject, text):
    """A short string of AMQP has at most 255 bytes, so longer texts go only into tables."""
    name = text[:100] if len(text.encode()) > 255 else text
    value = int(text) if text in ("-1", str(2**63 - 1)) else text

    async def use_name(client):
        await client.call("exchange.declare", 0, name, "topic", False, True, False, False, False, {name: value})
        await declare(client, name, {name: value, "x-message-ttl": 10, **TO_DEAD})
        await client.call("queue.bind", 0, name, name, name, False, {name: value})
        client.publish(name, name, b"odd", False, {"headers": {name: value, "x-death": value}})

    async def use_expiration(client):
        await declare(client, "expiring", TO_DEAD)
        client.publish("", "expiring", b"odd", False, {"expiration": name})

    def use_argument(argument):
        async def use(client):
            queue = f"{argument} {name}"[:200]
            await declare(client, queue, {**TO_DEAD, argument: value})
            client.publish("", queue, b"odd", False, {})

        return use

    for use in (use_name, use_expiration, *map(use_argument, ARGUMENTS)):
        with suppress(Refused):
            async with subject.client() as client:
                await use(client)
                await declare(client, "dead")  # its reply comes after an error of the publish


async def read_back(subject):
    """AMQP cannot list anything, and the management API cannot be simulated.  So this calls what that API calls."""
    strict_json(as_json(export_definitions(subject.broker)))
    async with subject.client() as client:
        await declare(client, "dead")
        await subject.take_all(client, "dead")
        await client.call("queue.delete", 0, "dead", False, False, False)


async def wait(subject):
    async with subject.client() as client:
        await declare(client, "awaited")
        await declare(client, "delay", {"x-message-ttl": 300, **TO_DEAD, "x-dead-letter-routing-key": "awaited"})
        await client.call("basic.consume", 0, "awaited", "", False, True, False, False, {})
        client.publish("", "delay", b"late", False, {})
        assert (await client.receive()).body == b"late"


def changes_with(text):
    """Return the paths and bodies of some PUT requests.  A text that is a number of JSON is also sent as a number."""
    name = quote(text[:100], safe="").replace(".", "dot")  # a client would remove `..` from the path
    value = NUMBER_OF.get(text, text)
    return [
        (f"/vhosts/v{name}", {"description": value, "tags": value}),
        ("/vhosts/typed", {"default_queue_type": value}),
        (f"/queues/%2F/q{name}", {"durable": True, "arguments": {"odd": value}}),
        (f"/exchanges/%2F/e{name}", {"type": "topic", "durable": True, "arguments": {"odd": value}}),
        ("/policies/%2F/pattern", {"pattern": text[:100], "definition": {"max-length": 10}}),
        ("/policies/%2F/definition", {"pattern": "^q", "definition": {"message-ttl": value}}),
        (f"/users/u{name}", {"password_hash": "", "tags": value}),
        (f"/permissions/%2F/u{name}", dict.fromkeys(("configure", "write", "read"), text[:100])),
        ("/global-parameters/odd", {"value": value}),
    ]


async def use_the_management_api():
    async with site() as (live, ask, _), site() as (_, ask_another, _):
        for text in ODD:
            for path, body in changes_with(text):
                status, _ = await ask("PUT", path, json.dumps(body).replace("Infinity", "1e400").encode())
                assert status < 500, path

            # `ask` reads NaN and Infinity too, which `dumps` then refuses.
            status, exported = await ask("GET", "/definitions")
            assert (await ask_another("POST", "/definitions", json.dumps(exported, allow_nan=False).encode()))[0] == 204
        for path in ("/overview", "/vhosts", "/queues", "/exchanges", "/policies", "/users", "/permissions"):
            status, listed = await ask("GET", path)
            assert (status, bool(json.dumps(listed, allow_nan=False))) == (200, True)

        await ask("PUT", "/queues/%2F/unused", {"arguments": {"x-expires": 1}})
        await eventually(lambda: "unused" not in live.server.broker.virtual_hosts["/"].queues)


def through_the_management_api():
    log = []
    with recorded(log):
        asyncio.run(use_the_management_api())
    assert not [record.msg for record in log if record.exc_info]


ODD_VALUES = {"methods": OddValues(Roomy, send, read_back, wait), "the management API": through_the_management_api}

PLANTED_BUGS = [("timers", Change(Server._run_timers, "isolate=True", "isolate=False"))]
