"""Kafka's leader is killed while a producer writes, and no acknowledged order is lost."""

from confluent_kafka import Consumer, Producer, TopicPartition


def test_no_order_is_lost_when_the_leader_dies(mini_kafka_cluster):
    kafka, acknowledged = mini_kafka_cluster, []
    producer = Producer({"bootstrap.servers": kafka.url, "acks": "all", "enable.idempotence": True})

    def send(numbers):
        for number in numbers:
            producer.produce("orders", str(number), on_delivery=lambda error, _: acknowledged.append(error is None))

    send(range(100))
    producer.flush(60)
    leader = kafka.leader_of("orders")

    send(range(100, 200))  # these are on their way when the leader dies
    kafka.kill(leader)
    send(range(200, 300))
    producer.flush(60)

    assert acknowledged == [True] * 300
    assert kafka.leader_of("orders") is not leader

    consumer = Consumer({"bootstrap.servers": kafka.url, "group.id": "audit", "enable.auto.commit": False})
    consumer.assign([TopicPartition("orders", 0, offset=0)])
    orders = [int(record.value()) for record in consumer.consume(300, timeout=60)]
    consumer.close()
    assert orders == list(range(300))  # each one once, and in order
