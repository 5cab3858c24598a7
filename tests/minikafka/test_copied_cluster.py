"""The copy of a cluster's folders starts beside the original, and must not reach it.

The metadata in the copy names the addresses of the original brokers, until each broker of the copy has registered.
"""

import asyncio

import pytest

from tests.contracts.servers.kafka.subject import PORT, ThreeNodes
from tests.contracts.subject import play


class Copy(ThreeNodes):
    """Its listeners and controller.quorum.voters name its own hosts.  `dial` is what the settings mini.dial.<id> say."""

    hosts = ("c1", "c2", "c3")
    settings = "broker.session.timeout.ms=2500"  # the default; the copy trusts an old address for so long

    def build(self, host, request_stop):
        node = super().build(host, request_stop)
        node.dial = self.dial
        return node


@pytest.mark.heavy
@pytest.mark.parametrize("dials_itself", [True, False])
def test_a_copy_reaches_the_original_unless_it_dials_its_own_brokers(dials_itself):
    async def scenario(original):
        await original.start()
        await original.put([0])
        await original.stop("n1")
        copy = Copy(original.world)
        copy.dial = {int(name[1:]): (name, PORT) for name in copy.hosts if dials_itself}
        copy.owed, copy.allowed = set(original.owed), set(original.allowed)
        copy.restore(dict(zip(copy.hosts, original.images().values(), strict=True)), age_s=0)
        await original.start("n1")
        await asyncio.sleep(1)

        def peers():
            return {each.host for node in original.servers.values() for each in node.server.connections}

        # The copy's metadata says that broker 2 leads, at the original's address.
        before, starting, seen = peers(), asyncio.create_task(copy.start("c1", "c3")), set()
        for _ in range(200):
            seen |= peers()
            await asyncio.sleep(0.005)
        await starting
        assert (seen <= before) == dials_itself
        if dials_itself:
            await copy.start("c2")
            await asyncio.gather(original.put([1]), copy.put([2]))
            assert (await original.what_is_wrong(), await copy.what_is_wrong()) == ("", "")

    play(ThreeNodes, scenario)
