"""The READMEs' pictures of a transaction and of compaction are what the code does."""

import asyncio
from pathlib import Path
from unittest.mock import patch

from minikafka.groups.offset_store import read_value
from minikafka.handlers.internal_topics import GROUP_OFFSETS, TRANSACTIONS
from minikafka.records.batch import read_header, read_records
from minikafka.records.marker import ABORT, COMMIT, read_marker
from minikafka.replication.partition import Partition
from minikafka.transactions.state import transaction_from
from minikafka.wire.messages.groups import FindCoordinatorRequest
from tests.golden.transactional import Producer
from tests.minikafka.compaction.logs import clean, end, new_log, roll, shown, write
from tests.minikafka.log.rig import NOW
from tests.minikafka.simulated_nodes import FAST, in_world

PACKAGE = Path(__file__).parents[2] / "minikafka"


def in_words(partition, data):
    """Return what a batch means that was just appended to `partition`."""
    batch, value = read_header(data), next(read_records(data)).value
    if partition.topic == TRANSACTIONS:
        transaction = transaction_from(value)
        topics = sorted(topic for topic, _ in transaction.partitions)
        return ", ".join([transaction.state.label, f"epoch {transaction.producer.epoch}", *topics])
    if batch.is_control:
        what = f"{'commit' if read_marker(data).kind == COMMIT else 'abort'} marker, epoch {batch.producer_epoch}"
    else:
        what = f"offset {read_value(value).offset}, pending" if partition.topic == GROUP_OFFSETS else "a record"
    return (
        what if partition.topic == GROUP_OFFSETS else f"{what}; last stable offset {partition.log.last_stable_offset}"
    )


def life_of_a_transaction():
    lines, append = [], Partition.append

    def traced(partition, data, *more):
        appended = append(partition, data, *more)
        lines.append(f"    {partition.topic:21}{in_words(partition, data)}")
        return appended

    async def story(nodes):
        async def ask(request, version, remark=""):
            lines.append(type(request).__name__.removesuffix("Request") + remark)
            answer = await client.ask(request, version)
            await asyncio.sleep(0.1)
            return answer

        client = await nodes.connect()
        for key_type, topic in enumerate(("input", "output")):
            await client.create(topic)
            await client.ask(FindCoordinatorRequest(key="t", key_type=key_type), 3)
        await asyncio.sleep(1)
        producer = Producer("t").after(await ask(Producer("t").init(), 5))
        await ask(producer.produce("output", 0), 12)
        await ask(producer.commit("g", "input", {0: 42}), 5)
        producer = producer.after(await ask(producer.end(True), 5, ", commit"))
        await ask(producer.produce("output", 0), 12, ", and then the program is killed")
        await ask(Producer("t").init(), 5, " of its successor")

    # With FAST, a batch is committed by its append, so each line can show the last stable offset that results from it.
    with patch.object(Partition, "append", traced):
        in_world(story, transaction_state_log_num_partitions=1, offsets_topic_num_partitions=1, **FAST)
    return "\n".join(lines)


def what_compaction_keeps():
    log = new_log(delete_retention_ms=86_400_000)
    write(log, "a=1 b=1 c=1")
    for words, kind in (("b=2", ABORT), ("a=2", COMMIT)):
        write(log, words, producer=7)
        end(log, 7, kind)
    write(log, "c= d=1")
    roll(log)
    write(log, "d=2")
    offsets = range(log.log_end_offset)
    rows = {"offset": {offset: str(offset) for offset in offsets}, "written": shown(log)}
    for days, title in enumerate(("first cleaning", "a day later", "two days later")):
        clean(log, NOW + days * log.settings.delete_retention_ms)
        rows[title] = shown(log)
    lines = [f"{title:20}" + "".join(f"{row.get(offset, '.'):8}" for offset in offsets) for title, row in rows.items()]
    return "\n".join(map(str.rstrip, lines))


def test_the_readme_shows_the_life_of_a_transaction():
    assert f"```\n{life_of_a_transaction()}\n```" in (PACKAGE / "transactions/README.md").read_text()


def test_the_readme_shows_what_compaction_keeps():
    assert f"```\n{what_compaction_keeps()}\n```" in (PACKAGE / "compaction/README.md").read_text()
