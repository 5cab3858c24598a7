"""Reads from the rows of `mini ps` whether a fault is active, and whether one has begun or ended."""

from lab.traffic.client import Row


def state_of(nodes: list[Row]) -> dict[str, tuple[object, ...]]:
    """Return for each node's name a value that changes with each fault, and with the end of each fault."""
    return {node["name"]: (node["pid"], node["state"] == "paused", node["side"], node["slow_ms"]) for node in nodes}


def active_fault(nodes: list[Row]) -> str:
    """Return words such as "kafka-2 is isolated" for the first node that has a fault, or "" if none has."""
    for node in nodes:
        faults = {
            "is starting": node["state"] == "starting",
            "does not run": node["pid"] is None,
            "is paused": node["state"] == "paused",
            "is isolated": node["cut"],
            "is slowed": node["slow_ms"],
        }
        for words, is_true in faults.items():
            if is_true:
                return f"{node['name']} {words}"
    return ""
