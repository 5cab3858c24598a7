"""The images that our servers stand in for, and those that they cannot.

Source: the entry scripts of these images, and their documentation.
"""

import re
from collections.abc import Mapping
from math import inf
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

OTHER_BROKERS = re.compile(
    r"redis/redis-stack(-server)?|redislabs/redis(mod|earch|graph|timeseries)?"
    r"|valkey/valkey-bundle|(eqalpha|bitnami)/keydb|dragonflydb/dragonfly|(redpandadata|vectorized)/redpanda|cloudamqp/lavinmq"
)
"""The brokers that have features which ours lack.  They stop a run that needs them."""
BROKER_NAMES = {"redis", "valkey", "kafka", "rabbitmq"}
BROKER_PORTS = {6379, 26379, 9092, 5672}
"""An unknown image with such a name or port may be a broker.  That is only a guess, so it gets a note."""
OFFICIAL = re.compile(r".*[.:].*|library|localhost|amd64|arm32v\d|arm64v8|i386|ppc64le|riscv64|s390x")
"""What may stand before the name of an official image: a registry, or an architecture."""
MIRROR = re.compile(r"hub|docker|mirror|proxy|cache|containers")
"""The folder in which a registry keeps its copies of the official images."""


def plain_name(image: str) -> str:
    """Return the name of an image without its registry, tag and digest.  A mirror keeps the last parts of the name."""
    *owners, last = image.partition("@")[0].lower().split("/")
    name = last.partition(":")[0]
    is_mirrored = len(owners) > 1 and MIRROR.search(owners[-1])
    if not owners or is_mirrored or OFFICIAL.fullmatch(owners[-1]):
        return name
    return f"{owners[-1].replace('bitnamilegacy', 'bitnami')}/{name}"


def version_of(image: str) -> tuple[float, float]:
    """Return the major and the minor version in the tag of an image.  A missing one is the latest, which is `inf`."""
    tag = re.match(r"[^:@]*:(\d+)(?:\.(\d+))?", image.rpartition("/")[2])
    return (float(tag[1]), float(tag[2] or inf)) if tag else (inf, inf)


def image_named(image: str) -> Image | None:
    """Return the row of an image, or None if we do not stand in for it."""
    return next((row for row in IMAGES if re.fullmatch(row.names, plain_name(image))), None)


def is_broker(image: str) -> bool:
    """Return whether an image is known to be a Redis, a Kafka or a RabbitMQ."""
    return bool(image_named(image) or OTHER_BROKERS.fullmatch(plain_name(image)))


def may_be_broker(image: str, ports: set[int]) -> bool:
    """Return whether an unknown image has the name or a port of a broker."""
    return plain_name(image).rpartition("/")[2] in BROKER_NAMES or bool(ports & BROKER_PORTS)
