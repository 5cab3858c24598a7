"""Conditional writes: if two of them exclude each other, one fails."""

import asyncio
from asyncio import sleep
from http.client import parse_headers
from io import BytesIO

import pytest

from kvstore.cluster.buckets import Quorum
from kvstore.errors import KvError, NoQuorum, PreconditionFailed, Unavailable
from kvstore.keys import partition_of
from kvstore.replica import Change
from kvstore.wire.conditions import Condition
from kvstore.wire.peer import GET, PUT
from tests.contracts.servers.kv.subjects import HTTP, ThreeNodes
from tests.contracts.subject import play
from tests.kvstore.guards.stepped import KEY, NAMES, RING, TIMEOUT_S, A, B, C, D, stepped
from tests.kvstore.rig import simulated

# Over HTTP


class WithHttp(ThreeNodes):
    options = ""

    def build(self, host, request_stop):
        self.http = f"{host.name}:{HTTP}"
        return super().build(host, request_stop)


async def ask(host, method, header="Accept: */*", body=""):
    """Return the status, the headers and the body of a response."""
    reader, writer = await asyncio.open_connection(host, HTTP)
    head = f"{method} /buckets/b/keys/k HTTP/1.0\r\nContent-Type: text/plain\r\nContent-Length: {len(body)}"
    writer.write(f"{head}\r\n{header}\r\n\r\n{body}".encode("latin-1"))
    response = BytesIO(await reader.read())
    writer.close()
    return int(response.readline().split()[1]), parse_headers(response), response.read().decode()


@pytest.mark.parametrize("allow_mult", ["false", "true"])
def test_one_of_three_clients_passes_each_condition(allow_mult):
    async def race(subject, method, header):
        responses = await asyncio.gather(*(ask(host, method, header, body=host) for host in subject.hosts))
        return {host: status for host, (status, _, _) in zip(subject.hosts, responses, strict=True)}

    async def scenario(subject):
        subject.options = f"--allow-mult {allow_mult}"
        await subject.start()
        statuses = await race(subject, "PUT", "If-None-Match: *")
        _, headers, winner = await ask("n1", "GET")
        assert (sorted(statuses.values()), statuses[winner]) == ([204, 412, 412], 204)

        for method, header, value, refused in (
            ("PUT", "If-Match", "ETag", 412),
            ("PUT", "X-Riak-If-Not-Modified", "X-Riak-Vclock", 409),
            ("DELETE", "If-Match", "ETag", 412),
        ):
            _, headers, _ = await ask("n1", "GET")
            statuses = await race(subject, method, f"{header}: {headers[value]}")
            assert sorted(statuses.values()) == [204, refused, refused]
        assert (await ask("n1", "GET"))[0] == 404
        assert set((await race(subject, "DELETE", "If-None-Match: *")).values()) == {404}
        assert set((await race(subject, "PUT", "If-Match: \xff")).values()) == {412}

    play(WithHttp, scenario)


# Between the messages


async def create(node, value, key=KEY):
    """Write a key if it does not exist, with the weakest quorums.  Return the class of the error, or None."""
    try:
        await node.conditional_writes.put(
            key, Change(value, {}, True), Condition(none_match="*"), Quorum(3, 1, 1), False
        )
    except KvError as error:
        return type(error)
    return None


@stepped
async def test_a_write_needs_most_owners_whatever_its_quorum(cluster):
    cluster.silent = {B, C}
    assert (await create(cluster.nodes[D], b"v"), cluster.held()) == (NoQuorum, {})
    cluster.silent = {B}
    assert await create(cluster.nodes[D], b"v") is None


@stepped
async def test_the_first_owner_sees_a_write_that_it_has_missed(cluster):
    cluster.write(b"v", B, C)
    assert await create(cluster.nodes[D], b"other") is PreconditionFailed


@stepped
async def test_a_write_replaces_a_tombstone_with_a_later_timestamp_that_the_first_owner_has_missed(cluster):
    copy, _ = cluster.nodes[B].replica.make_version(KEY, Change(None, {}, True), 2 * cluster.clock.now_us())
    cluster.nodes[C].replica.merge(KEY, copy)
    cluster.delays = {C: 1}  # so that the read repair comes too late
    assert [await create(cluster.nodes[D], value) for value in (b"1", b"2")] == [None, PreconditionFailed]


@pytest.mark.parametrize(("message", "outcome"), [(GET, PreconditionFailed), (PUT, NoQuorum)], ids=["read", "write"])
@stepped
async def test_a_former_first_owner_does_not_succeed_beside_the_new_one(cluster, message, outcome):
    def a_leaves_and_b_writes(cluster):
        for node in cluster.nodes.values():
            node.view.change(RING.left_by(A).moved())
        cluster.write(b"second", B, C)

    cluster.before(message, B, a_leaves_and_b_writes)
    assert await create(cluster.nodes[D], b"first") is outcome


@stepped
async def test_a_ring_that_changes_just_after_the_read_sends_the_write_to_the_new_first_owner(cluster):
    def a_leaves(cluster):
        for node in cluster.nodes.values():
            node.view.change(RING.left_by(A).moved())

    cluster.delays = {B: 1, C: 1}
    asyncio.get_running_loop().call_later(0.5, a_leaves, cluster)
    assert await create(cluster.nodes[D], b"v") is None
    assert A not in cluster.held()


@stepped
async def test_writes_do_not_queue_for_longer_than_the_timeout_and_leave_no_lock(cluster):
    cluster.delays = dict.fromkeys((B, C), TIMEOUT_S / 3)
    outcomes = await asyncio.gather(*(create(cluster.nodes[D], b"v") for _ in range(5)))
    assert (outcomes[0], outcomes[-1]) == (None, Unavailable)
    assert not any(cluster.nodes[name].conditional_writes.is_busy for name in NAMES)


# Failures and moves


@simulated(nodes=3)
async def test_a_write_is_refused_while_the_first_owner_is_down_and_a_plain_one_is_not(rig):
    first, other, _ = rig.nodes["n1"].view.preference(partition_of(KEY), 3).owners
    await rig.do("kill", first)
    assert await rig.world.spawn(other, create(rig.nodes[other], b"v")) is Unavailable
    assert rig.copies() == 0
    assert await rig.call(other, "SET", "k", "v") == b"OK"
    await rig.do("start", first)
    assert await rig.world.spawn(other, create(rig.nodes[other], b"v")) is None


@pytest.mark.parametrize(("action", "name"), [("start", "n4"), ("leave", "n3")])
@simulated(nodes=3)
async def test_writes_go_on_while_ranges_move_and_at_most_one_of_two_succeeds(rig, action, name):
    await rig.fill(50)
    await rig.act(action, name)
    view = rig.nodes["n1"].view
    version = view.version
    won_while_moving = 0
    for number in range(1000):
        if view.version > version and view.ring.is_stable:
            break
        key = KEY + b"-%d" % number
        writes = [rig.world.spawn(host, create(rig.nodes[host], b"v", key)) for host in ("n1", "n2")]
        winners = (await asyncio.gather(*writes)).count(None)
        assert winners <= 1
        if view.ring.is_moving:
            won_while_moving += winners
        await sleep(0.001)
    assert won_while_moving
