"""The images that our servers stand in for, and those that they cannot.

Source: the entry scripts of these images, and their documentation.
"""

import re
from collections.abc import Mapping
from typing import NamedTuple


class Image(NamedTuple):
    """One family of images."""

    names: str  # a pattern for the name without registry and tag
    kind: str  # of the server, as mini.toml calls it
    is_bitnami: bool = False
    defaults: Mapping[str, str] = {}  # variables that the image sets itself


CONFLUENT_LOCAL = {
    "KAFKA_LISTENERS": "PLAINTEXT://localhost:29092,CONTROLLER://localhost:29093,PLAINTEXT_HOST://0.0.0.0:9092",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
}
IMAGES = (
    Image(r"redis|valkey/valkey", "redis"),
    Image(r"bitnami/(redis|valkey)(-cluster)?", "redis", is_bitnami=True),
    Image(r"grokzen/redis-cluster", "redis-cluster"),
    Image(r"bitnami/(redis|valkey)-sentinel", "sentinel", is_bitnami=True),
    Image(r"rabbitmq", "rabbit"),
    Image(r"bitnami/rabbitmq", "rabbit", is_bitnami=True),
    Image(r"apache/kafka(-native)?|confluentinc/cp-(kafka|server|enterprise-kafka)", "kafka"),
    Image(r"(bitnami|wurstmeister)/kafka", "kafka"),  # minikafka recognizes Bitnami's variables itself
    Image(r"confluentinc/confluent-local", "kafka", defaults=CONFLUENT_LOCAL),
)

BROKERS = re.compile(r"redis|valkey|keydb|dragonfly|kafka|redpanda|rabbitmq|lavinmq")
BROKER_PORTS = {6379, 26379, 9092, 5672}
"""Any other image with such a name or port is taken for a broker that we cannot stand in for."""
TOOLS = re.compile(r"\b(ui|rest|connect|console|proxy)\b|exporter|commander|insight|manager|admin|kafkacat|toxiproxy")
"""The names of programs that only talk to a broker."""


def plain_name(image: str) -> str:
    """Return the name of an image without its registry, tag and digest.  A mirror keeps the last parts of the name."""
    *owners, last = image.partition("@")[0].lower().split("/")
    owner = owners[-1] if owners and not re.search(r"[.:]|^(library|localhost)$", owners[-1]) else ""
    return f"{owner.replace('bitnamilegacy', 'bitnami')}/{last.partition(':')[0]}".lstrip("/")


def image_named(image: str) -> Image | None:
    """Return the row of an image, or None if we do not stand in for it."""
    return next((row for row in IMAGES if re.fullmatch(row.names, plain_name(image))), None)


def is_broker(image: str, ports: set[int]) -> bool:
    """Return whether an image with these ports seems to be a Redis, a Kafka or a RabbitMQ."""
    name = plain_name(image).rpartition("/")[2]
    return bool(image_named(image) or ((BROKERS.search(name) or ports & BROKER_PORTS) and not TOOLS.search(name)))
