"""The real cluster of Kafka's exercises, and its fault."""

from typing import TYPE_CHECKING

from ..exercise import Real

if TYPE_CHECKING:
    from ..real_lab import RealLab


async def cut_off_a_leader(lab: RealLab) -> None:
    """Isolate a broker that the producers still reach, until the other two have taken over its partitions.

    Then wait until it follows them.  Before that, a reader could still get its records from its own log.
    """

    async def until_logged(what: str, kind: str) -> None:
        await lab.until(
            what, lambda: any(each.kind == kind and "Broker 1 " in each.text for each in lab.events()[old:])
        )

    old = len(lab.events())
    await lab.do("cut", "kafka-1")
    await until_logged("another broker to take over", "fenced")
    await lab.served()
    await lab.do("heal")
    await until_logged("kafka-1 to be in sync again", "in sync")


REAL = Real(
    "kafka",
    cut_off_a_leader,
    project="""
        [kafka]
        settings = { min.insync.replicas = 2 }
        topics.orders = { partitions = 1, replicas = 3 }
    """,
    to_try="echo hello | kcat -b 127.0.0.1:{port} -P -t orders\nkcat -b 127.0.0.1:{port} -C -t orders -e",
)
