"""Records the folder of a compacted partition as a real broker leaves it when it is killed: tests/minikafka/log/compacted/.

    python -m tests.minikafka.log.record_compacted          needs the jars (make real-kafka) and some ten seconds

Many records of few keys, each in a batch of its own, in small segments.  The cleaner removes most of them, so there are gaps
between the batches of a segment, and between the last batch of a segment and the first of the next.
"""

import shutil
import time
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tooling.processes.kafka import kafka_broker

TARGET = Path(__file__).parent / "compacted"
TOPIC = "compacted"
SETTINGS = {
    "cleanup.policy": "compact",
    "internal.segment.bytes": "1500",
    "min.cleanable.dirty.ratio": "0.01",
    "file.delete.delay.ms": "1",
}
TIMEOUT_S = 30.0
FIRST_MS = 1_700_000_000_000


def main() -> None:
    with kafka_broker("log.cleaner.backoff.ms=200", "log.initial.task.delay.ms=100") as kafka:
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
        admin.create_topics([NewTopic(TOPIC, 1, 1, config=SETTINGS)])[TOPIC].result()
        producer = Producer({"bootstrap.servers": kafka.bootstrap, "linger.ms": 0})
        for number in range(120):
            # keys that come once at first, then the same few again and again, with a different one now and then
            key = f"once-{number}" if number % 17 == 0 else f"key-{number * number % 5}"
            producer.produce(TOPIC, f"value-{number}", key, 0, timestamp=FIRST_MS + number)
            producer.flush(10)
        folder = kafka.nodes[0].data / f"{TOPIC}-0"
        until = time.monotonic() + TIMEOUT_S
        while sum(path.stat().st_size for path in folder.glob("*.log")) > 4000:
            if time.monotonic() > until:
                raise TimeoutError("the cleaner has not been here")
            time.sleep(0.1)
        time.sleep(1)
        kafka.nodes[0].child.kill()
        shutil.rmtree(TARGET, ignore_errors=True)
        shutil.copytree(folder, TARGET)
        for preallocated in TARGET.glob("*index"):  # ten megabytes of zeros each, of which some are enough
            with preallocated.open("r+b") as file:
                file.truncate(min(preallocated.stat().st_size, 1200))


if __name__ == "__main__":
    main()
