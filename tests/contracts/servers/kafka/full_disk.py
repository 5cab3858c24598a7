"""The full disks of minikafka."""

from minikafka.client import admin
from tests.contracts.cases import Limit
from tests.contracts.servers.kafka.subject import PLACE, OneNode


class Reserving(OneNode):
    """A node with a reserve, as main.py builds it.  Its consumer commits an offset after each read."""

    item_bytes = 500
    reserve_bytes = 10_000

    async def read(self):
        items = await super().read()
        async with self.client() as client:
            await admin.commit_offsets(client, "readers", {PLACE: len(items)})
        return items


class DeletingTheTopic(Reserving):
    async def delete(self, numbers):
        async with self.client() as client:
            await admin.delete_topic(client, PLACE[0])


FULL_DISK = {
    "DeleteRecords": Limit(Reserving, disk_bytes=50_000),
    "DeleteTopics": Limit(DeletingTheTopic, disk_bytes=50_000),
}
