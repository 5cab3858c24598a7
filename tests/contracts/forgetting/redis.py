"""What ends in miniredis: its connections, those of a sentinel and of the cluster bus, and what clients name."""

import socket

from chaos.planted import Change
from mini_infra.testing import Redis
from mini_infra.testing.redis_ha import Sentinel
from miniredis import client as client_module
from miniredis import main
from miniredis.cluster.messages import SIGNATURE, START, VERSION, Type
from serving import garbage
from tests.contracts.access_control.redis import every_port
from tests.contracts.cases import Exempt
from tests.contracts.forgetting.cases import (
    FILLING,
    Port,
    Setup,
    admin_port,
    is_refused,
    leaves_after_sending,
    leaves_during_reply,
    with_every_port,
)
from tests.contracts.forgetting.counting import LARGE, read_until


def command(*words):
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(word), word) for word in words)


HALF_A_SET = command(b"SET", b"key", 2 * FILLING)[:LARGE]


def store_large(client):
    with client.connected() as connection:
        connection.sendall(command(b"SET", b"large", FILLING))
        read_until(connection, b"+OK")


def lines(text, number):
    """Return inline commands, with `number` in place of each @."""
    return "".join(f"{line.strip()}\r\n" for line in text.replace("@", str(number)).split(";")).encode()


def blocks_with_a_pipeline(number):
    state = "HELLO 3; CLIENT TRACKING ON BCAST PREFIX t@; WATCH w@; SUBSCRIBE c@; PSUBSCRIBE p@*; BLPOP l@ 3600"
    return lines(state, number) + command(b"ECHO", FILLING)


def runs(text):
    """Return the case of a client that stays, and runs the commands in `text` for each thing."""

    def case(client):
        with client.connected() as connection:
            for number in client.things():
                connection.sendall(lines(f"{text}; ECHO done", number))
                replies = read_until(connection, b"done\r\n")
                assert b"\n-" not in b"\n" + replies

    return case


WRONG_TYPE = b"SET text 1\r\n" + command(b"LPUSH", b"text", FILLING)
IN_A_SCRIPT = b"redis.pcall('INCRBY', 'n', ARGV[1]); return redis.pcall('GET', 'n', ARGV[1])"
CLIENTS = Port(
    leaves_after_sending(HALF_A_SET),
    leaves_during_reply(command(b"GET", b"large"), store_large),
    leaves_after_sending(blocks_with_a_pipeline),
    is_refused(WRONG_TYPE, b"-WRONGTYPE"),
)
OTHERS = {
    "a refusal in a transaction": is_refused(b"MULTI\r\n" + WRONG_TYPE + b"EXEC\r\n", b"-WRONGTYPE"),
    "refusals in a script": is_refused(command(b"EVAL", IN_A_SCRIPT, b"0", FILLING), b"-ERR"),
    "a refusal that another error has caused": is_refused(command(b"CONFIG", b"SET", b"hz", FILLING), b"-ERR"),
    "a transaction that is left open": leaves_after_sending(b"MULTI\r\n" + command(b"SET", b"key", FILLING)),
    "a request that is malformed at its end": leaves_after_sending(command(b"ECHO", FILLING, b"")[:-6] + b"?\r\n"),
    "a monitor": leaves_after_sending(b"MONITOR\r\n"),
    "a replica that has only introduced itself": leaves_after_sending(b"REPLCONF listening-port 1\r\n"),
    "keys": runs("SET s@ 1 EX 999; HSET h@ f 1; ZADD z@ 1 m; RPUSH l@ 1; SADD t@ 1; DEL s@ h@ z@ l@ t@"),
    "groups of a stream": runs("XGROUP CREATE x g@ $ MKSTREAM; XGROUP CREATECONSUMER x g@ c@; XGROUP DESTROY x g@"),
    "channels": runs("SUBSCRIBE c@; PSUBSCRIBE p@*; SSUBSCRIBE s@; UNSUBSCRIBE; PUNSUBSCRIBE; SUNSUBSCRIBE"),
    "users": runs("ACL SETUSER u@ on nopass ~k@* +get; ACL DELUSER u@"),
    "scripts": runs('EVAL "return @" 0; SCRIPT FLUSH'),
}


def cluster_node(folder, stack):
    server = Redis()
    server.settings = {"cluster-enabled": True, "cluster-port": server._port("bus")}
    return server


class LoneSentinel(Sentinel):
    def _arguments(self):
        (self.folder / self.file_name).touch()
        return super()._arguments()


BUS = Port(
    leaves_after_sending(START.pack(SIGNATURE, 2 * LARGE, VERSION, Type.PUBLISH) + FILLING),
    Exempt("a node answers only with a PONG of a few kilobytes"),
    Exempt("no message waits for its reply"),
    leaves_after_sending(START.pack(SIGNATURE, START.size + LARGE, VERSION, Type.PUBLISH) + FILLING),
)
SENTINEL = Port(
    leaves_after_sending(HALF_A_SET),
    leaves_during_reply(command(b"PING", FILLING)),
    leaves_after_sending(lambda number: lines("SUBSCRIBE c@; PSUBSCRIBE p@*", number)),
    is_refused(command(b"SENTINEL", b"MASTER", FILLING), b"-ERR"),
)


def reset_statistics(server):
    """Empty the slow log and the histograms of durations, which have bounds."""
    with socket.create_connection((server.host, server.port), timeout=60) as connection:
        connection.sendall(b"SLOWLOG RESET\r\nCONFIG RESETSTAT\r\n")
        read_until(connection, b"+OK\r\n+OK\r\n")


PORTS = {"clients": CLIENTS, "tls": CLIENTS, "admin": admin_port()}
SETUPS = {
    "redis": Setup(with_every_port(Redis, every_port), PORTS, OTHERS, before_count=reset_statistics),
    "redis-cluster": Setup(cluster_node, {"bus": BUS}, as_elsewhere=("clients",)),
    "sentinel": Setup(lambda folder, stack: LoneSentinel(), {"clients": SENTINEL}),
}

CYCLE = Change(client_module.Client.lost, "session.connection = _ENDED", "pass")
UNGUARDED = Change(main.main, "collect_seldom(shorter=_MORE_OFTEN)", "__import__('gc').set_threshold(4000, 1, 10_000)")
KEPT_TRACEBACK = Change(garbage.without_traceback, "error.with_traceback(None)", "error")
PLANTED_BUGS = [
    ("redis", "clients, refused", "buffers wait", KEPT_TRACEBACK),
    ("redis", "clients, request", "buffers wait", CYCLE),
    ("redis", "a monitor", "cycles are not counted", CYCLE, UNGUARDED),
]
