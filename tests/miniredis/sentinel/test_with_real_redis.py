"""Our sentinels beside a real one, over real servers that demand a password."""

import socket
from contextlib import suppress

import pytest
import redis
from redis.sentinel import Sentinel

from tests.miniredis.sentinel.cluster import TIMEOUT_S, cluster_of
from tests.waiting import until
from tooling.processes.redis_ha import MASTER_NAME, SENTINELS

pytestmark = pytest.mark.processes

OURS, SPARE, REAL = SENTINELS
PASSWORD = "secret"

SAME_REPLY = """
PING; PING hello; PING a b; ROLE; GET k; SENTINEL; SENTINEL nonsense; SENTINEL MASTER; SENTINEL MASTER nobody
SENTINEL GET-MASTER-ADDR-BY-NAME mymaster; SENTINEL GET-MASTER-ADDR-BY-NAME nobody; SENTINEL CKQUORUM mymaster
SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 0 *; SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 x *; PUBLISH news x
SENTINEL MONITOR mymaster 127.0.0.1 1 2; SENTINEL MONITOR other 127.0.0.1 1 0; SENTINEL REMOVE nobody; SENTINEL RESET no*
SENTINEL SET mymaster colour red; SENTINEL SET mymaster quorum 0; SENTINEL SET mymaster parallel-syncs x
SENTINEL SET mymaster parallel-syncs 2; SENTINEL CONFIG GET announce-port; SENTINEL CONFIG SET announce-port x
SENTINEL FLUSHCONFIG; SENTINEL DEBUG nonsense 1; SENTINEL FAILOVER nobody; HELLO 4
CLIENT GETNAME; CLIENT SETNAME me; CLIENT GETNAME; UNSUBSCRIBE; SUBSCRIBE a b; PSUBSCRIBE x*; PING; UNSUBSCRIBE a b
PUNSUBSCRIBE
"""
REQUESTS = SAME_REPLY.strip().replace("\n", "; ").split("; ")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with cluster_of(tmp_path_factory.mktemp("sentinels"), real={1, 2, 3, REAL}, password=PASSWORD) as running:
        yield running


def replies(port, protocol):
    """Return the lines that answer REQUESTS."""
    info = ["INFO sentinel"] if protocol == 2 else []  # in RESP3, Redis 7.0 gives it another type than 7.2
    lines = [
        "AUTH wrong",
        "PING",
        f"HELLO {protocol} AUTH default {PASSWORD}",
        "PING begin",
        *info,
        *REQUESTS,
        "PING end",
    ]
    with socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as connection, connection.makefile("rb") as file:
        connection.sendall("".join(f"{line}\r\n" for line in lines).encode())
        received = list(iter(file.readline, b"end\r\n"))
    return received[:2] + received[received.index(b"begin\r\n") :]


@pytest.mark.parametrize("protocol", [2, 3])
def test_the_replies_are_those_of_the_real_sentinel(cluster, protocol):
    assert replies(cluster.port(OURS), protocol) == replies(cluster.port(REAL), protocol)


@pytest.mark.parametrize("asked", ["masters", "slaves", "sentinels"])
def test_instances_are_described_as_by_the_real_sentinel(cluster, asked):
    def described(number):
        """Return what is said of all instances but the two that are compared.  Values that change are left out."""
        with cluster.client(number) as client:
            rows = getattr(client, f"sentinel_{asked}")(*[MASTER_NAME][: asked != "masters"])
        changing = ("last-", "info-refresh", "link-pending", "role-reported-time", "slave-repl-offset")
        return {
            row["port"]: [(name, name.startswith(changing) or value) for name, value in row.items()]
            for row in (rows.values() if asked == "masters" else rows)
            if row["port"] not in (cluster.port(OURS), cluster.port(REAL))
        }

    until(lambda: described(OURS) == described(REAL) != {}, TIMEOUT_S)


def test_ours_and_the_real_one_elect_each_other_and_start_on_each_others_file(cluster):
    addresses = [("127.0.0.1", cluster.port(number)) for number in SENTINELS]
    sentinels = Sentinel(
        addresses, sentinel_kwargs={"password": PASSWORD, "retry": None}, password=PASSWORD, retry=None
    )
    application = sentinels.master_for(MASTER_NAME)

    def writes(key):
        with suppress(redis.ConnectionError):
            return application.set(key, 1) and application.wait(1, 0)

    cluster.children[SPARE].kill()  # so a leader needs the vote of the other kind
    for epoch, (leader, voter) in enumerate([(OURS, REAL), (REAL, OURS)], start=1):
        cluster.ask(voter, "SENTINEL", "SET", MASTER_NAME, "quorum", 3)  # it never becomes a candidate
        cluster.ask(leader, "SENTINEL", "SET", MASTER_NAME, "quorum", 2)
        old = cluster.master(leader)
        until(lambda: writes("before") and cluster.ask(old, "INFO", "replication").count("online") == 2, TIMEOUT_S)  # noqa: B023
        with cluster.client(OURS).pubsub(ignore_subscribe_messages=True) as events:
            events.subscribe("+switch-master")
            until(lambda: events.get_message() is None and events.subscribed)
            cluster.children[old].kill()
            until(lambda: writes(f"after {epoch}"), TIMEOUT_S)  # noqa: B023
            while (event := events.get_message(timeout=TIMEOUT_S)) is None:
                pass
        new = cluster.master(OURS)
        assert event["data"] == f"{MASTER_NAME} 127.0.0.1 {cluster.port(old)} 127.0.0.1 {cluster.port(new)}"
        assert "+elected-leader" in cluster.log(leader)
        if leader == OURS:  # the old master returns, and is demoted
            cluster.ask(OURS, "SENTINEL", "DEBUG", "publish-period", 200, "info-period", 500)
            cluster.children[old].start()
            until(lambda: "[demoted, " in cluster.log(OURS), TIMEOUT_S)
    assert application.exists("before", "after 1", "after 2") == 3

    def remembered(number):
        view = cluster.view(number)
        names = ("port", "config-epoch", "quorum", "num-slaves", "num-other-sentinels", "down-after-milliseconds")
        return cluster.ask(number, "SENTINEL", "MYID"), [view[name] for name in names]

    until(lambda: cluster.master(REAL) == new, TIMEOUT_S)
    before = remembered(OURS), remembered(REAL)
    cluster.stop()
    for number in (OURS, REAL):
        cluster.start(number, real=number == OURS)
        cluster.wait_ready(number)
    assert (remembered(OURS), remembered(REAL)) == before
