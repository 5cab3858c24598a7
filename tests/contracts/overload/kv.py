"""kvstore's calls to its peers under overload."""

import asyncio
from unittest.mock import patch

from chaos.planted import Change
from kvstore.errors import Unavailable
from kvstore.network.route import Route
from kvstore.wire.peer import NUDGE
from tests.contracts.cases import Scenario
from tests.contracts.overload.bursts import BURST, burst, out_of_files
from tests.contracts.servers.kv.subjects import ThreeNodes


class Defaults(ThreeNodes):
    options = ""


async def call_n2(subject):
    """Let n1 call n2, and return the error or None, and the nodes that n1 then takes for down."""

    async def call(node):
        try:
            return await node.peers.ask("n2", NUDGE), *node.peers.down
        except Unavailable as error:
            return str(error), *node.peers.down

    return await subject.on("n1", call)


async def all_writes_of_a_burst_succeed(subject):
    async def write(number):
        [reply] = await subject.pipeline([(b"SET", b"%d" % number, b"value")], "n1")
        return isinstance(reply, Exception), *subject.node().peers.down

    await subject.start()
    assert await burst(write) == {(False,): BURST}


async def a_full_send_buffer_refuses_at_once(subject):
    await subject.start()
    await call_n2(subject)
    with patch.object(subject.node().peers.route("n2").channel, "is_crowded", True):
        assert await burst(lambda _: call_n2(subject)) == {("n2 is overloaded",): BURST}
    assert await call_n2(subject) == (None,)


async def a_node_without_files_blames_no_peer(subject):
    await subject.start()
    await call_n2(subject)
    with out_of_files(subject.world, "n1"):
        await subject.on("n1", lambda node: node.peers.route("n2").channel.close("idle"))
        await asyncio.sleep(0.01)
        assert await call_n2(subject) == ("n1 cannot open a connection: Too many open files",)
    assert await call_n2(subject) == (None,)


OVERLOAD = {
    "a burst": Scenario(Defaults, all_writes_of_a_burst_succeed),
    "a full send buffer": Scenario(Defaults, a_full_send_buffer_refuses_at_once),
    "no files": Scenario(Defaults, a_node_without_files_blames_no_peer),
}
PLANTED_BUGS = [("no files", Change(Route._connect, "not isinstance(error, OutOfResources)", "True"))]
