"""Which class of queue a declaration asks for."""

from collections.abc import Mapping
from typing import Any

from minirabbit.queues.arguments import QUORUM
from minirabbit.queues.host import QueueHost
from minirabbit.queues.queue import Queue
from minirabbit.queues.quorum_queue import QuorumQueue


def new_queue(
    host: QueueHost,
    name: str,
    *,
    durable: bool = False,
    owner: object | None = None,
    auto_delete: bool = False,
    arguments: Mapping[str, Any] | None = None,
    number: int = 0,
) -> Queue:
    """Create the queue that `x-queue-type` names.  `check_declaration` (arguments.py) must have checked the arguments."""
    kind = QuorumQueue if (arguments or {}).get("x-queue-type") == QUORUM else Queue
    return kind(host, name, durable=durable, owner=owner, auto_delete=auto_delete, arguments=arguments, number=number)
