"""What ends in minirabbit, alone and as a member of a cluster: connections, channels, and all that clients define."""

import json
from dataclasses import replace
from functools import partial

from chaos.planted import Change
from chaos.rabbit.wire import FRAME_MAX, content, frame, method
from mini_infra.testing import Rabbit, RabbitCluster
from minirabbit.connections.session import Session
from tests.contracts import web
from tests.contracts.access_control.rabbit import every_port
from tests.contracts.cases import Exempt
from tests.contracts.forgetting.cases import (
    FILLING,
    Port,
    Setup,
    admin_port,
    half_a_body,
    http,
    is_hung_up_on,
    is_refused,
    leaves_after_sending,
    leaves_at_once,
    leaves_during_reply,
    with_every_port,
)
from tests.contracts.forgetting.counting import LARGE, read_until


def on_channel(name, *arguments, channel=1):
    return frame(1, channel, method(name, *arguments))


def call(connection, name, *arguments, channel=1):
    """Send a method, and wait for its reply, whose id is the next one."""
    connection.sendall(on_channel(name, *arguments, channel=channel))
    method_id = int.from_bytes(method(name, *arguments)[:4])
    read_until(connection, (method_id + 1).to_bytes(4))


def log_in(connection, user="guest", vhost="/"):
    connection.sendall(b"AMQP\0\0\x09\x01")
    read_until(connection, b"en_US")
    connection.sendall(on_channel("connection.start-ok", {}, "PLAIN", f"\0{user}\0guest", "en_US", channel=0))
    read_until(connection, b"\0\x0a\0\x1e")  # Connection.Tune
    connection.sendall(on_channel("connection.tune-ok", 2047, FRAME_MAX, 0, channel=0))
    call(connection, "connection.open", vhost, "", False, channel=0)
    call(connection, "channel.open", "")


def declare(connection, queue, exclusive=False, arguments=()):
    call(connection, "queue.declare", 0, queue, False, not exclusive, exclusive, False, False, dict(arguments))


def publish(key, body):
    return on_channel("basic.publish", 0, "", key, False, False) + content(body, {})


def consume(queue, tag="", arguments=()):
    return "basic.consume", 0, queue, tag, False, False, False, False, dict(arguments)


def log_in_for_a_transaction(connection):
    """A transaction puts the session into a reference cycle."""
    log_in(connection)
    call(connection, "tx.select")


def manage(client, verb, path, body=None):
    return web.call(client.server._port("management"), verb, f"/api/{path}", body)


def store_large(client):
    manage(client, "PUT", "queues/%2F/large", {"durable": True})
    message = {"routing_key": "large", "payload": FILLING.decode(), "payload_encoding": "string", "properties": {}}
    manage(client, "POST", "exchanges/%2F/amq.default/publish", message)


def waiting_consumer(client, **kept):
    """The consumer's queue is exclusive, and has a large message that is not committed."""
    for number in client.things(**kept):
        with client.connected() as connection:
            log_in_for_a_transaction(connection)
            declare(connection, f"replies-{number}", exclusive=True)
            connection.sendall(publish(f"replies-{number}", FILLING))
            call(connection, *consume(f"replies-{number}"))


def queues_and_exchanges(arguments=(), **kept):
    def case(client):
        with client.connected() as connection:
            log_in(connection)
            for name in map(str, client.things(**kept)):
                declare(connection, name, arguments=arguments)
                call(connection, "exchange.declare", 0, name, "topic", False, True, False, False, False, {})
                call(connection, "queue.bind", 0, name, name, f"{name}.*", False, {})
                connection.sendall(publish(name, b"message"))
                call(connection, "exchange.delete", 0, name, False, False)
                call(connection, "queue.delete", 0, name, False, False, False)

    return case


def channels(client):
    with client.connected() as connection:
        log_in(connection)
        for number in client.things():
            channel = 2 + number % 2000
            call(connection, "channel.open", "", channel=channel)
            call(connection, "confirm.select", False, channel=channel)
            call(connection, "channel.close", 200, "", 0, 0, channel=channel)


def consumers_with_priorities(client):
    with client.connected() as connection:
        log_in(connection)
        declare(connection, "work")
        for number in client.things():
            call(connection, *consume("work", str(number), {"x-priority": number}))
            call(connection, "basic.cancel", str(number), False)


EVERYTHING = dict.fromkeys(("configure", "write", "read"), ".*")


def users(client):
    for number in client.things():
        manage(client, "PUT", f"users/{number}", {"password": "guest", "tags": ""})
        manage(client, "PUT", f"permissions/%2F/{number}", EVERYTHING)
        with client.connected() as connection:
            log_in(connection, user=number)
        manage(client, "DELETE", f"users/{number}")


def virtual_hosts_with_policies(client):
    for number in client.things():
        manage(client, "PUT", f"vhosts/{number}", {})
        manage(client, "PUT", f"permissions/{number}/guest", EVERYTHING)
        manage(client, "PUT", f"policies/{number}/short", {"pattern": "", "definition": {"max-length": 1}})
        manage(client, "PUT", f"queues/{number}/work", {"durable": True})
        manage(client, "DELETE", f"vhosts/{number}")


PEEK = json.dumps({"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}).encode()
FORGED = {"routing_key": "", "payload": FILLING.decode(), "payload_encoding": "string", "properties": {"user_id": "x"}}
TO_NO_EXCHANGE = on_channel("basic.publish", 0, "missing", "", False, False) + content(FILLING, {})
CLIENTS = Port(
    leaves_after_sending(publish("nowhere", 2 * FILLING)[:LARGE], log_in_for_a_transaction),
    leaves_during_reply(on_channel("basic.get", 0, "large", False), store_large, log_in_for_a_transaction),
    waiting_consumer,
    is_refused(TO_NO_EXCHANGE, b"NOT_FOUND", log_in),
)
MANAGEMENT = Port(
    half_a_body("POST", "/api/definitions"),
    leaves_during_reply(http("POST", "/api/queues/%2F/large/get", PEEK), store_large),
    leaves_at_once(http("GET", "/api/whoami")),
    is_refused(http("POST", "/api/exchanges/%2F/amq.default/publish", json.dumps(FORGED).encode()), b"HTTP/1.1 400"),
)
PORTS = {
    **dict.fromkeys(("clients", "clients tls"), CLIENTS),
    **dict.fromkeys(("management", "management tls"), MANAGEMENT),
    **dict.fromkeys(("metrics", "prometheus tls"), admin_port("/no/such/path")),
}
OTHERS = {
    "queues and exchanges": queues_and_exchanges(),
    # The ledger describes each message of a segment of the log, until that segment is deleted.
    "quorum queues": queues_and_exchanges({"x-queue-type": "quorum"}, kept_blocks=8, kept_types=("array", "tuple")),
    "channels": channels,
    "consumers with priorities": consumers_with_priorities,
    "users": users,
    "virtual hosts with policies": virtual_hosts_with_policies,
}


class PreloadedRabbit(Rabbit):
    preloaded = ("minirabbit.management.site",)  # the server would import this in the middle of a case


MEMBER_PORTS = {
    # The entries of Raft's log stay until the next snapshot.
    "clients": replace(CLIENTS, abandoned=partial(waiting_consumer, kept_blocks=8, kept_types=("Entry",))),
    "cluster": Port(
        leaves_after_sending((1000).to_bytes(4) + FILLING[:500]),  # before a hello, only small frames are read
        Exempt("only a member is answered"),
        Exempt("only a member is answered"),
        is_hung_up_on(LARGE.to_bytes(4) + FILLING),
    ),
}
SETUPS = {
    "rabbit": Setup(with_every_port(PreloadedRabbit, every_port), PORTS, OTHERS),
    "rabbit-cluster": Setup(
        lambda folder, stack: RabbitCluster(), MEMBER_PORTS, as_elsewhere=("management", "metrics")
    ),
}

PLANTED_BUGS = [("rabbit", "clients, request", "buffers wait", Change(Session.lost, "self.reader = Reader()", "pass"))]
