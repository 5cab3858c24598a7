"""A consume-transform-produce program on confluent-kafka, which `mini chaos server kafka-exactly-once` kills again and again.

    python -m chaos.kafka.transactions.real_worker BOOTSTRAP

It copies the topic "input" to the topic "output" in upper case.  It handles no error: it ends, and is started again.  The
next process aborts the open transaction in `init_transactions`, and goes on from the committed offsets.
"""

import sys

from chaos.kafka.real_clients import CLIENT, confluent

INPUT = "input"
OUTPUT = "output"
NAME = "worker"


def work(bootstrap: str) -> None:
    """Copy records forever.  Raises KafkaException."""
    kafka = confluent()
    client = CLIENT | {"bootstrap.servers": bootstrap}
    producer = kafka.Producer(client | {"transactional.id": NAME, "transaction.timeout.ms": 20_000})
    producer.init_transactions()

    # As a static member, it replaces the dead process at once, without waiting for that one's session to end.
    member = {"group.id": NAME, "group.instance.id": NAME, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = kafka.Consumer(client | member)
    consumer.subscribe([INPUT], on_revoke=lambda *_: sys.exit("the partitions were taken away"))
    while True:
        records = [record for record in consumer.consume(50, 0.02) if not record.error()]
        if not records:
            continue
        producer.begin_transaction()
        for record in records:
            producer.produce(OUTPUT, record.value().upper(), partition=record.partition())
        ends = {record.partition(): record.offset() + 1 for record in records}
        offsets = [kafka.TopicPartition(INPUT, partition, end) for partition, end in ends.items()]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
        producer.commit_transaction()


if __name__ == "__main__":
    work(sys.argv[1])
