"""The real cluster of Raft's exercises, and its fault.  Its three RabbitMQ nodes keep their quorum queues in a Raft log."""

from typing import TYPE_CHECKING

from lab.events import Logs

from ..exercise import Real

if TYPE_CHECKING:
    from ..real_lab import RealLab


async def kill_the_leader(lab: RealLab) -> None:
    """Kill the node that has won the latest election, and wait until the other two serve the traffic."""
    elections = [event for event in Logs(lab.supervisor.data / "logs").new_events() if event.kind == "elected"]
    await lab.do("kill", elections[-1].node)
    await lab.served()


REAL = Real(
    "rabbit-cluster",
    kill_the_leader,
    project="""
        [rabbit-cluster]
        queues.orders = { arguments = { x-queue-type = "quorum" } }
    """,
    to_try="amqp-publish -u amqp://127.0.0.1:{port} -r orders -b hello\namqp-get -u amqp://127.0.0.1:{port} -q orders",
)
