"""The faults of Dynamo's exercises on real processes.  The lab's traffic adds orders to shopping carts through all nodes."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ..real_lab import RealLab


async def kill_a_node(lab: RealLab) -> None:
    """Kill one of five nodes, so that the nodes behind a key's owners are needed too."""
    await lab.do("kill", "kv-2")
    await lab.served(20)


async def split(lab: RealLab) -> None:
    """Let both sides of a network partition write to the same carts, and then let their copies meet."""
    await lab.do("cut", "kv-1 kv-2")
    await lab.served(20)
    await lab.do("heal")
    await lab.served(20)
