"""miniredis's settings, changed by CONFIG SET."""

from itertools import chain

from chaos.redis.wire import ReplyError, as_bytes
from miniredis.settings.listening import follow
from miniredis.settings.options import OPTIONS
from simulation.network import NetworkOptions
from simulation.world import World
from tests.contracts.live_settings.cases import Case, until_second, without
from tests.contracts.live_settings.fields import fields_of
from tests.contracts.settings.redis import MUTABLE, VALUES
from tests.contracts.settings.tables import other_values
from tests.miniredis.replication.cluster import Cluster

WORK = [
    "FLUSHALL",  # as in Redis, a value keeps the encoding that the old settings gave it
    "SET string a",
    "GET string",
    "HSET hash a b",
    "RPUSH list a",
    "SADD set 1",
    "ZADD sorted 1 a",
    "XADD stream 1-1 a b",
    "EVAL return 0",
    "INFO memory",  # this updates the peak, with or without a memory limit
]
EMPTY = '""'  # as redis.conf writes it
FIRST_CHANGE_SECOND = 8  # by then the replica has its copy, which the master delays for five seconds


async def send(client, *lines):
    replies = await client.pipeline(as_bytes(line.split()) for line in lines)
    assert not any(isinstance(reply, ReplyError) for reply in replies), replies


def run(seed, start, changes):
    """Run a master and its replica.  Each has a plain client, and the master also a subscriber and a tracking client."""

    async def story(cluster):
        lines = [f"{name} {value or EMPTY}" for name, value in start.items()]
        master, replica = await cluster.pair(*lines)
        for node in (master, replica):
            follow(node.server.listener, node.server.settings)  # main.py does this for a real process
        writer = await master.client()
        reader = await replica.client()
        subscriber = await master.client()
        tracker = await master.client()
        await send(subscriber, "SUBSCRIBE news")
        await send(tracker, "CLIENT TRACKING on", "GET other")
        await send(writer, *WORK)

        for second, change in enumerate(changes, start=FIRST_CHANGE_SECOND):
            await until_second(second)
            for client in (writer, reader):
                await client.call("CONFIG", "SET", *chain(*change.items()))

        await until_second(FIRST_CHANGE_SECOND + 2)
        await send(writer, *WORK)
        await send(reader, "GET string", "INFO memory")
        await until_second(FIRST_CHANGE_SECOND + 4)
        return fields_of({"master": master.server, "replica": replica.server})

    return World(seed, network=NetworkOptions()).run(lambda world: world.spawn("client", story(Cluster(world))))


# The values

LEFT_OUT = {
    "tls-* bind* port requirepass protected-mode master*": "these would lock the clients or the replica out",
    "hz": "it shifts all later moments",
    "appendonly": "a start loads the log, whereas a change writes a new one",
    "replica-announce-* repl-diskless-sync-delay": "these count only when a link begins",
}
CHOSEN = {
    "appendfsync": "always",
    "client-output-buffer-limit": "normal 5mb 2mb 5 replica 9mb 8mb 7 pubsub 1mb 1kb 3",
    "cluster-announce-ip": "other",
    "maxmemory": "1gb",
    "maxmemory-policy": "allkeys-lfu",
    "min-replicas-to-write": "1",
    "notify-keyspace-events": "KEA",
    "repl-backlog-size": "20000",
    "save": "100 1",
    "slowlog-log-slower-than": "0",
    "timeout": "600",
}
"""Any other setting gets a value next to its default."""


def values():
    with_effect = {option.name: option for option in MUTABLE if option.effect and not option.protected}
    options = without(LEFT_OUT, with_effect).values()
    usual = {option.name: option.kind.text(option.default) for option in options}
    return usual, other_values(OPTIONS, options, VALUES | CHOSEN)


# The case

MAY_STAY = {
    "Random48.state": "its seed was drawn before the change, and LFU draws from the same random numbers",
    "Client.heard": "only the check of `timeout` resets it, so the new timeout begins at the change",
    "Session.collected": "it counts only under an output limit, and begins at 0 with the next reply",
    "replica/engine/sessions/0/output_limit replica/engine/sessions/0/careful": (
        "this is the session of the master, which gets no replies and takes no fast path"
    ),
}
LIVE_SETTINGS = {"CONFIG SET": Case(run, values, MAY_STAY)}
