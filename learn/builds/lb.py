"""The checks of `mini build lb`.  They may demand only what lb.md has told the learner.

Node 0 is the learner's balancer, and the checker plays the other nodes.  Stages 6 to 8 are in lb_faults.py.
"""

import asyncio
from contextlib import suppress

from chaos.redis.wire import Streams

from . import lb_faults as faults
from .cluster import LARGEST_BYTES, QUICK_REPLY_S, SIZES, Cluster, Stage, together
from .connection import Connection, as_text, first_difference
from .failure import Failure
from .lb_backends import BALANCER, Act, EchoBackend
from .lb_client import Pool, Request, expect_shares, start_balancer, tally
from .lb_http import Message, read_response
from .lb_shares import client_addresses, expect_homes, expect_least_busy, find_homes, missing_verdicts

# ---- Stage 1


class EchoClient(Connection):
    """A client of the `EchoBackend`."""

    async def expect(self, data: bytes, expected: bytes, half_close: bool = False) -> None:
        """Send `data`, and expect these bytes."""

        async def read(streams: Streams) -> bytes:
            reader, writer = streams
            if half_close:
                writer.write_eof()
            return await reader.readexactly(len(expected))

        sent = as_text(data) or "nothing"
        if half_close:
            sent += ", and then a half-close"
        reply = await self.exchange(sent, data, read, as_text(expected))
        reply.notes["differs"] = first_difference(expected, reply.value)
        reply.expect(reply.value == expected, as_text(expected))

    async def expect_end(self) -> None:
        """Expect the balancer to close or reset the connection."""

        async def read(streams: Streams) -> bytes:
            with suppress(ConnectionError):
                return await streams[0].read(1)
            return b""

        reply = await self.exchange("nothing", b"", read, "the end of the connection")
        reply.expect(not reply.value, "the end of the connection")
        self.close()


async def tcp(cluster: Cluster) -> None:
    async def greeted() -> EchoClient:
        client = EchoClient(cluster, BALANCER)
        await client.expect(b"", backend.greeting)
        return client

    async def echo(client: EchoClient, size: int) -> None:
        data = cluster.draw_bytes(size)
        await client.expect(data, data)

    async def expect_no_connection() -> None:
        if backend.connections:
            raise Failure(BALANCER, expected="no open connection at node 1", received=str(len(backend.connections)))

    # The bytes.
    backend = EchoBackend(cluster, 1)
    await start_balancer(cluster, 4, "round_robin")
    cluster.rule = "The backend's bytes reach the client, even before that has sent any."
    first = await greeted()
    cluster.rule = "Any bytes pass unchanged in both directions."
    await first.expect(b"ping\n", b"ping\n")
    cluster.reply_s = cluster.large_reply_s
    for size in SIZES:
        await echo(first, size)
    cluster.rule = "Many connections are served at once, and their bytes do not mix."
    clients = [await greeted() for _ in range(10)]
    await together(echo(client, 70_000) for client in clients)

    # The ways in which a connection ends.
    cluster.rule = "After a client's half-close, the rest of the backend's bytes still arrives."
    data = cluster.draw_bytes(LARGEST_BYTES)
    await first.expect(data, data + backend.farewell, half_close=True)
    cluster.rule = "If a client resets its connection, the one to the backend ends too."
    for client in first, *clients:
        client.reset()
    cluster.note("reset all connections to {}", BALANCER)
    await cluster.eventually(expect_no_connection)
    cluster.rule = "If the backend closes or resets a connection, the client's ends too."
    client = await greeted()
    for writer in backend.connections:
        writer.close()
    cluster.note("let {} close its connections", backend.node)
    await client.expect_end()
    client = await greeted()
    backend.kill()
    await client.expect_end()
    cluster.rule = "If the backend refuses a connection, the client's ends, and the balancer goes on."
    await EchoClient(cluster, BALANCER).expect_end()
    backend.restart()
    await cluster.eventually(greeted)


# ---- Stage 2


async def http(cluster: Cluster) -> None:
    pool = Pool(cluster)
    pool.checks_forwarded_for = False  # until its rule comes
    pool.is_trying_forwarding = True
    await pool.start()
    cluster.rule = "The method, target, Host and body reach the backend, and its response the client."
    for method in "GET", "POST", "PUT", "PATCH", "DELETE":
        await Request(pool, method).succeeds()
    await Request(pool, query="/A%2Fb//c?q=caf%C3%A9+au%20lait&q=").succeeds()
    cluster.rule = "Each status of the backend reaches the client, with its body."
    for status in 201, 302, 404, 500:
        request = Request(pool, status=status)
        request.plan.response.headers.append(("Location", "/elsewhere"))
        await request.succeeds()
    await check_headers(pool)
    await check_bodies(pool)
    await check_bad_clients(pool)
    cluster.rule = "If the backend gives no response, the client gets 502."
    for act in Act.HANG_UP, Act.RESET:
        await Request(pool, "POST", act).fails(502)
    cluster.rule = "If the backend refuses the connection, the client gets 502 or 503."
    pool.backends[0].kill()
    await Request(pool).fails(502, 503)


async def check_headers(pool: Pool) -> None:
    """Send headers that repeat, long ones, and names in each case."""
    cluster = pool.cluster
    cluster.rule = "Headers pass in both directions. They may repeat, and their names may be in any case."
    for spelling in str.title, str.lower, str.upper:
        request = Request(pool, "POST")
        request.plan.response.headers += [("Set-Cookie", "cart=Tea"), ("Set-Cookie", "user=Ann")]
        for message in request.message, request.plan.response:
            message.headers += [("X-Note", "At 12:30: Tea"), ("X-Note", cluster.draw("note")), ("X-Long", "x" * 7000)]
            message.headers = [(spelling(name), value) for name, value in message.headers]
        await request.succeeds()
    cluster.rule = "The client's address is added to the end of X-Forwarded-For."
    pool.checks_forwarded_for = True
    await Request(pool).succeeds()
    request = Request(pool)
    request.message.headers.append(("X-Forwarded-For", "192.0.2.7, 192.0.2.8"))
    await request.succeeds()


async def check_bodies(pool: Pool) -> None:
    """Send bodies of each size, and with each kind of end."""
    cluster = pool.cluster
    cluster.rule = "A body is any bytes, and has from 0 to 1,000,000 of them."
    cluster.reply_s = cluster.large_reply_s
    for size in 0, *SIZES:
        await Request(pool, "POST", size=size).succeeds()
    cluster.rule = "A request and a response may arrive in pieces."
    for method in "GET", "POST":
        await Request(pool, method, Act.RESPOND_IN_PIECES).succeeds(split=True)
    cluster.rule = "A response to HEAD has no body, and neither has a 204 or a 304."
    await Request(pool, "HEAD").succeeds()
    for status in 204, 304:
        await Request(pool, status=status).succeeds()
    cluster.rule = "A response without a Content-Length ends with its connection."
    await Request(pool, "GET", Act.RESPOND_WITHOUT_LENGTH, size=70_000).succeeds()


async def check_bad_clients(pool: Pool) -> None:
    """Send a malformed request, and one that never ends."""

    async def read(streams: Streams) -> Message:
        return await read_response(streams[0], "GET")

    async def read_nothing(streams: Streams) -> None:
        await asyncio.sleep(0.05)

    cluster = pool.cluster
    cluster.rule = "A request with a malformed first line gets 400."
    garbage = b"nonsense\r\n\r\n"
    reply = await Connection(cluster, BALANCER).exchange(as_text(garbage), garbage, read, "400")
    reply.expect(reply.value.status == 400, "400")
    cluster.rule = "A client that stops in the middle of its request delays nobody."
    half = Request(pool, "POST")
    sent = f"{half.message.summary()}, without its last 3 bytes"
    await half.connection.exchange(sent, half.message.encode()[:-3], read_nothing, "an open connection")
    await Request(pool).succeeds()
    cluster.rule = "If a client leaves in the middle of its body, no backend gets a whole request."
    half.connection.close()
    await asyncio.sleep(0.1)
    await Request(pool).succeeds()
    if half.nodes:
        received = f"at node 1, {half.plan.attempts[0].request.summary()}"
        raise Failure(BALANCER, sent=sent, expected="no whole request at node 1", received=received)


# ---- Stages 3 to 5


async def round_robin(cluster: Cluster) -> None:
    pool = Pool(cluster)
    for layer in 7, 4:
        await pool.start("round_robin", layer)
        cluster.rule = f"At layer {layer}, round robin gives each backend the same share."
        await pool.expect_rounds(10)
        cluster.rule = "The shares also hold for requests that arrive at the same time."
        served = []
        for _ in range(3):
            served += await together(Request(pool, work_s=0.03).succeeds() for _ in range(12))
        expect_shares(served, pool.shares(9), "12 at a time")
    for layer, weights in (7, [1, 2, 5, 10]), (4, [2, 2, 4, 6]):
        cluster.random.shuffle(weights)
        await pool.start("weighted_round_robin", layer, weights)
        cluster.rule = f"At layer {layer}, weighted round robin gives each backend the share of its weight."
        await pool.expect_rounds(4)


async def least_connections(cluster: Cluster) -> str:
    pool = Pool(cluster)
    for layer in 7, 4:
        await pool.start("least_connections", layer)
        cluster.rule = f"At layer {layer}, a request goes to the backend that has the fewest open ones."
        await expect_least_busy(pool, releases=3)
        cluster.rule = "A request counts from the moment at which its backend is picked."
        await expect_least_busy(pool, at_once=True)
        cluster.rule = "A request whose client has left stops counting, and only once."
        await expect_least_busy(pool, releases=2, clients_leave=True)
    await pool.start("least_connections")
    cluster.rule = "If all backends are idle, each gets some of the requests."
    await pool.reach(*pool.backends)
    cluster.rule = "A request that has failed stops counting, and only once."
    for act in Act.HANG_UP, Act.RESET:
        await Request(pool, "POST", act).fails(502)
        await pool.reach(*pool.backends)  # a count that is off by one would starve a backend of an idle pool
        await expect_least_busy(pool, releases=3)
    await pool.start("weighted_least_connections", weights=cluster.random.sample([1, 2, 5], 3))
    cluster.rule = "A request goes to the backend with the lowest count divided by its weight."
    await expect_least_busy(pool, releases=1, rounds=1)
    return missing_verdicts(pool)


async def ip_hash(cluster: Cluster) -> str:
    pool = Pool(cluster)
    addresses = client_addresses(cluster)
    for layer in 4, 7:
        await pool.start("ip_hash", layer)
        cluster.rule = "Requests from any address are served, and X-Forwarded-For names that address."
        homes = await find_homes(pool, addresses)
        cluster.rule = f"At layer {layer}, all requests from one address go to the same backend."
        await expect_homes(pool, homes)
        cluster.rule = "Each backend gets some of the addresses."
        if len(addresses) > 1 and len(set(homes.values())) < len(pool.backends):
            sent = f"a request from each of {len(addresses)} addresses, such as {addresses[0]}"
            raise Failure(BALANCER, sent=sent, expected="some at each backend", received=tally(homes.values()))
    cluster.rule = "A client cannot choose its backend with X-Forwarded-For."
    await expect_homes(pool, homes, forges_address=True)
    await pool.start("ip_hash")
    cluster.rule = "An address keeps its backend when the balancer is restarted."
    await expect_homes(pool, homes)
    return f"0 of {len(addresses)} clients moved" if len(addresses) > 1 else "but with only one address; see the task"


STAGES = [
    Stage(tcp, nodes=1, backends=1, reply_s=QUICK_REPLY_S),
    Stage(http, nodes=1, backends=1, reply_s=QUICK_REPLY_S),
    Stage(round_robin, nodes=1, backends=4),
    Stage(least_connections, nodes=1, backends=3),
    Stage(ip_hash, nodes=1, backends=3),
    Stage(faults.health_checks, nodes=1, backends=4),
    Stage(faults.retries, nodes=1, backends=5),
    Stage(faults.chaos, nodes=1, backends=5),
]
