"""The copy of a running cluster's folders starts beside the original, and does not reach it.

The metadata in the copy names the addresses of the original brokers, until each broker of the copy has registered.
"""

import asyncio

from tests.contracts.servers.kafka.subject import PORT, ThreeNodes
from tests.contracts.subject import play


class Copy(ThreeNodes):
    """Its listeners and controller.quorum.voters name its own hosts, and so does mini.dial.<id> for every broker."""

    hosts = ("c1", "c2", "c3")

    def build(self, host, request_stop):
        node = super().build(host, request_stop)
        node.dial = {int(name[1:]): (name, PORT) for name in self.hosts}
        return node


def test_a_copy_that_dials_its_own_brokers_leaves_the_original_alone():
    async def scenario(original):
        await original.start()
        await original.put([0])
        copy = Copy(original.world)
        copy.owed, copy.allowed = set(original.owed), set(original.allowed)
        copy.restore(dict(zip(copy.hosts, original.images().values(), strict=True)), age_s=0)
        followers = original.replica("n1").followers
        epochs = [each.broker_epoch for each in followers.values()]
        await copy.start("c2", "c3")  # their metadata says that broker 1 leads, at the original's address
        await copy.start("c1")
        assert [each.broker_epoch for each in followers.values()] == epochs
        await asyncio.gather(original.put([1]), copy.put([2]))
        return await original.what_is_wrong(), await copy.what_is_wrong()

    assert play(ThreeNodes, scenario) == ("", "")
