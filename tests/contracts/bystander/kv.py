"""The loops of kvstore, and its requests with odd values."""

import asyncio
from contextlib import suppress
from urllib.parse import quote

from chaos.planted import Change
from chaos.redis.wire import as_bytes
from kvstore.network.peers import Peers
from kvstore.node import _isolated_round
from kvstore.repair.anti_entropy import AntiEntropy
from kvstore.repair.hint_rounds import HintRounds
from kvstore.repair.tombstones import Tombstones
from kvstore.requests.operation import Operation
from tests.contracts.bystander.cases import Loop, OddValues, count_answered, outlives_the_bug, strict_json
from tests.contracts.cases import Exempt
from tests.contracts.servers.kv.subjects import HTTP, QUICK, OneNode, ThreeNodes, TwoNodes
from tests.contracts.servers.lb.lifecycle import post


class Repairing(OneNode):
    options = QUICK


class Pair(TwoNodes):
    options = f"--n-val 2 {QUICK}"

    def build(self, host, request_stop):
        self.http = f"{host.name}:{HTTP}"
        return super().build(host, request_stop)


async def the_other_read_times_out(subject, bug):
    subject.world.pause("n2")
    bug.arm()
    reads = [subject.pipeline([(b"GET", key)], "n1") for key in (b"a", b"b")]
    assert await count_answered(*reads, seconds=1) == 1


async def a_read_times_out(subject, bug):
    subject.world.pause("n2")
    bug.arm()
    assert await count_answered(subject.pipeline([(b"GET", b"a")], "n1"), seconds=1) == 1


async def the_other_member_is_compared(subject, bug):
    subject.world.kill("n3")
    subject.world.pause("n2")  # so that only n1 meets the bug
    bug.arm()
    await bug.until_another_is_served()


LOOPS = {
    "the timeouts of requests": Loop(Pair, Operation, "tick", the_other_read_times_out),
    "the check of the peers": Loop(Pair, Peers, "tick", a_read_times_out),
    "the members of a round": Loop(
        ThreeNodes, AntiEntropy, "exchange", the_other_member_is_compared, lambda _, name, *more: name
    ),
    "anti-entropy": Loop(Repairing, AntiEntropy, "round", outlives_the_bug),
    "hinted handoff": Loop(Repairing, HintRounds, "round", outlives_the_bug),
    "tombstones": Loop(Repairing, Tombstones, "round", outlives_the_bug),
    "a copy that never arrives in time": Exempt("It needs a slow link, and tests/kvstore/test_slow_links.py has one."),
    "the merge, changes of the ring, withheld copies": Exempt("They delete data, so a bug in them stops the node."),
}

COMMANDS = ("SET ? ?", "KV.GET ? R ?", "KV.PUT ? ? ?", "SCAN ? MATCH ? COUNT ?", "KEYS ?", "SELECT ?", "DEL ?")


async def request(method, path, body=b"", fields=()):
    status, _, content = await post(HTTP, path, body, fields, method=method)
    return status, content


async def send(subject, text):
    await subject.pipeline(
        (as_bytes(text if word == "?" else word for word in each.split()) for each in COMMANDS), "n1"
    )
    name = quote(text, safe="")
    field = quote(text, safe=" %{}$()?")
    for asked in (
        ("PUT", f"/buckets/{name}/keys/{name}?returnbody=true", b"odd", {"content-type": "text/plain"}),
        ("PUT", "/buckets/odd/keys/odd?returnbody=true", b"odd", {"content-type": field, "x-riak-meta-odd": field}),
        ("PUT", "/buckets/odd/keys/odd", b"odd", {"content-type": "text/plain", "x-riak-vclock": field}),
        ("GET", f"/buckets/odd/keys/odd?r={name}"),
        ("GET", f"/buckets/odd/keys/odd?timeout={name}"),
        ("PUT", "/buckets/set/props", f'{{"props": {{"r": {text}}}}}'.encode(), {"content-type": "application/json"}),
        ("PUT", "/buckets/set/props", f'{{"props": {{"odd": {text}}}}}'.encode(), {"content-type": "application/json"}),
    ):
        with suppress(OSError, EOFError, asyncio.LimitOverrunError):  # either side may find a head too long
            await asyncio.wait_for(request(*asked), 1)


async def read_back(subject):
    async def document(path):
        status, content = await request("GET", path)
        assert status == 200, path
        return strict_json(content)

    for path in (
        "/stats",
        "/admin/status",
        "/buckets/set/props",
        "/buckets?buckets=true",
        "/buckets/odd/keys?keys=true",
    ):
        await document(path)


async def wait(subject):
    """A write waits for the other node, and for an fsync."""
    await subject.put([2])


ODD_VALUES = {"requests": OddValues(Pair, send, read_back, wait)}

PLANTED_BUGS = [("hinted handoff", Change(_isolated_round, "with isolated(name):", "if True:"))]
