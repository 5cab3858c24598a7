"""The corrupt folders of minikafka."""

from minikafka.client import admin
from minikafka.records.batch import checksum_holds, walk
from tests.contracts.cases import Folder
from tests.contracts.servers.kafka.subject import TOPIC, TOPIC_PARTITION, OneNode, ThreeNodes

LIST_SETTING = "follower.replication.throttled.replicas"
SAYS_LOSS = "has lost records|records are lost|cannot be read"

UNSEEN = {
    ("data/items-0/*.log", "bit"): "As in Kafka, a start does not read all records, so this replica is not repaired.  "
    "If it leads, the consumer's checksum finds the bit, as the case of one node shows."
}


class WithOffsetsAndSettings(OneNode):
    """The ninth item of each hundred is stored as a group's committed offset, and the tenth in a topic's setting."""

    deletes_are_durable = True  # this subject is only shut down gracefully
    topic_settings = "segment.ms=1"  # the log gets a full segment and an active one

    async def write(self, items):
        await super().write({number: item for number, item in items.items() if number % 100 < 8})
        async with self.client() as client:
            for number in items:
                if number % 100 == 8:
                    await admin.commit_offsets(client, f"group-{number}", {TOPIC_PARTITION: number})
                elif number % 100 == 9:
                    await admin.alter_configs(client, admin.TOPIC, TOPIC, [(LIST_SETTING, admin.APPEND, f"{number}:1")])

    async def read(self):
        async with self.client() as client:
            numbers = []
            for group in await admin.list_groups(client):
                numbers += [each.offset for each in (await admin.committed_offsets(client, group.group_id)).values()]
            if TOPIC in client.topics:
                [setting] = (await admin.describe_configs(client, admin.TOPIC, [TOPIC], [LIST_SETTING]))[TOPIC]
                numbers += [int(entry.split(":")[0]) for entry in setting.value.split(",") if entry]
        return [*await super().read(), *map(self.item, numbers)]


class Repairing(ThreeNodes):
    """If the first node has started, its replica must get in sync, and only the items that it then holds count."""

    async def read(self):
        items = await super().read()
        if not self.runs("n1"):
            return items
        await self.until(lambda: self.replica("n1").all_in_sync)
        data = self.stored("n1")
        intact = b"".join(data[at : at + batch.size] for at, batch in walk(data) if checksum_holds(data, at, batch))
        return [item for item in items if item in intact]


async def write_and_delete(subject, first):
    await subject.put(range(first, first + 4))
    await subject.put(range(first + 4, first + 10))
    await subject.remove([min(int(item.split()[1]) for item in subject.owed)])


FOLDERS = {
    "one node": Folder(WithOffsetsAndSettings, SAYS_LOSS, write_and_delete),
    "three nodes": Folder(Repairing, SAYS_LOSS, write_and_delete, UNSEEN),
}
