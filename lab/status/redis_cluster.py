"""The state of a Redis Cluster, as each of its nodes sees it.  In a network partition or a failover, they disagree.

Source: the manual pages of CLUSTER NODES and CLUSTER INFO.
"""

import re
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from lab.status.redis import ask, info_of, keys_in

Node = dict[str, Any]


def read(addresses: Sequence[str], patience_s: float = 1.0, password: str = "") -> dict[str, Any]:
    """Return the `nodes` that answer, each as `node_at` returns it.  Raises ConnectionError if none answers."""

    def try_node(address: str) -> Node | OSError:
        try:
            return node_at(address, patience_s, password)
        except OSError as error:
            return error

    with ThreadPoolExecutor(len(addresses)) as threads:
        answers = list(threads.map(try_node, addresses))
    if not (nodes := [each for each in answers if isinstance(each, dict)]):
        raise ConnectionError(str(answers[0]))
    return {"nodes": nodes}


def node_at(address: str, patience_s: float, password: str = "") -> Node:
    """Return what one node says of itself and of the others.  Raises OSError.

    Besides the keys that `parse_line` explains, it has:

    state        "ok", or "fail" while the node answers CLUSTERDOWN
    keys         how many it holds
    offset       the length of its replication stream in bytes
    connected    false for a replica that has no link to its master
    view         all nodes that it knows, itself included, by their ids
    """
    lines = ask(address, ("CLUSTER", "NODES"), patience_s, password).splitlines()
    myself = next(parse_line(line) for line in lines if " myself," in line)
    info = info_of(address, patience_s, password)
    return myself | {
        "address": address,
        "state": "ok" if "cluster_state:ok" in ask(address, ("CLUSTER", "INFO"), patience_s, password) else "fail",
        "keys": keys_in(info),
        "offset": int(info["master_repl_offset"]),
        "connected": info.get("master_link_status", "up") == "up",
        "view": {node["id"]: node for node in map(parse_line, lines) if node["health"] != "handshake"},
    }


def parse_line(line: str) -> Node:
    """Return the node that one line of CLUSTER NODES describes.

    master                  the id of a replica's master
    health                  "ok", "fail?" if it is suspected, "fail" if most masters agree, "handshake" or "noaddr"
    slots                   the first and the last slot of each range
    migrating, importing    for each slot that is being moved, the id of the other node; only that node itself knows them
    """
    node_id, address, flags, master, _, _, epoch, _, *slots = line.split()
    ranges = [word.split("-") for word in slots if not word.startswith("[")]
    return {
        "id": node_id,
        "address": address.partition("@")[0],
        "role": "replica" if "slave" in flags else "master",
        "master": None if master == "-" else master,
        "health": next((flag for flag in flags.split(",") if flag in ("fail?", "fail", "handshake", "noaddr")), "ok"),
        "epoch": int(epoch),
        "slots": [[int(ends[0]), int(ends[-1])] for ends in ranges],
        "migrating": {int(slot): other for slot, other in re.findall(r"\[(\d+)->-(\w+)]", line)},
        "importing": {int(slot): other for slot, other in re.findall(r"\[(\d+)-<-(\w+)]", line)},
    }


def owner_of(slot: int, node: Node) -> str | None:
    """Return the id of the master that has `slot` in the view of `node`, or None."""
    owners = (each["id"] for each in node["view"].values() for first, last in each["slots"] if first <= slot <= last)
    return next(owners, None)


def disagreement(addresses: Sequence[str], patience_s: float = 1.0, password: str = "") -> str:
    """Return why the nodes are not one healthy cluster now, or "" if they are."""
    try:
        nodes = [node_at(address, patience_s, password) for address in addresses]
    except OSError as error:
        return str(error)
    for node in nodes:
        for other in nodes:
            seen = node["view"].get(other["id"])
            if seen is None or seen["health"] != "ok":
                return f"{node['address']} does not reach {other['address']}"
            if (seen["master"], seen["slots"]) != (other["master"], other["slots"]):
                return f"{node['address']} has an old view of {other['address']}"
        if not node["connected"]:
            return f"{node['address']} has no link to its master"
        if node["state"] != "ok":
            return f"{node['address']} says that the cluster is down"
    return ""
