"""The state of Redis servers and their sentinels, from the INFO of each.  In a network partition, they may disagree."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from tooling.processes.redis_queries import info_of


def read(addresses: Sequence[str], timeout_s: float = 1.0, password: str = "", user: str = "") -> dict[str, Any]:
    """Return the `nodes` that answer, each with its address and role.  Raises ConnectionError if none answers.

    master      `offset`, the length of its replication stream in bytes
    replica     `offset`, the address of its `master`, and whether it is `connected` to it
    sentinel    the address of the `master` that it names, its `opinion` of it (ok, sdown or odown), and how many
                `sentinels` it knows
    """

    def ask(address: str) -> dict[str, Any] | None:
        try:
            return {"address": address, **_node(info_of(address, timeout_s, password, user))}
        except OSError:
            return None

    with ThreadPoolExecutor(len(addresses) or 1) as threads:
        nodes = list(filter(None, threads.map(ask, addresses)))
    if not nodes:
        raise ConnectionError("no node answers")
    return {"nodes": nodes}


def _node(info: dict[str, str]) -> dict[str, Any]:
    if "sentinel_masters" in info:
        watched = dict(field.partition("=")[::2] for field in info.get("master0", "").split(","))
        known = int(watched.get("sentinels", 0))
        return {
            "role": "sentinel",
            "master": watched.get("address"),
            "opinion": watched.get("status"),
            "sentinels": known,
        }
    offset = int(info["master_repl_offset"])
    if info["role"] == "master":
        return {"role": "master", "offset": offset}
    master = f"{info['master_host']}:{info['master_port']}"
    return {"role": "replica", "offset": offset, "master": master, "connected": info["master_link_status"] == "up"}
