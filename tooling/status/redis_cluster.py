"""The state of a Redis Cluster, as each of its nodes sees it.  In a network partition or a failover, they disagree."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from tooling.processes.redis_queries import Node, node_at


def read(addresses: Sequence[str], timeout_s: float = 1.0, password: str = "", user: str = "") -> dict[str, Any]:
    """Return the `nodes` that answer, each as `node_at` returns it.  Raises ConnectionError if none answers."""

    def try_node(address: str) -> Node | OSError:
        try:
            return node_at(address, timeout_s, password, user)
        except OSError as error:
            return error

    with ThreadPoolExecutor(len(addresses)) as threads:
        answers = list(threads.map(try_node, addresses))
    if not (nodes := [each for each in answers if isinstance(each, dict)]):
        raise ConnectionError(str(answers[0]))
    return {"nodes": nodes}
