"""The state of the key-value store.  No node knows all of it, so each is asked, and their responses are compared here.

The addresses are those of the HTTP ports.  The nodes answer at slightly different moments, so under load their trees differ
by the writes that are under way.  kvstore/inspection.py makes the responses.
"""

import os
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import chain, combinations, count
from string import ascii_lowercase
from typing import Any
from urllib.parse import quote

from tooling.processes.kv import http

Document = dict[str, Any]
ACTORS_OF_A_PROCESS = 2**40
"""A process begins at a random number of 63 bits, and makes fewer actors than this."""


def read(addresses: Sequence[str], timeout_s: float = 1.0, limit: int = 64) -> Document:
    """Return the ring, the state of each member, and the pairs of nodes whose Merkle trees differ.

    ring         version, stable, n_val, r, w, claimant, points, and the partitions' `first_owners`; None if no node answers
    nodes        name, state, partitions and answers; a node that answers also has address, keys, tombstones, hints,
                 hints_for, disk_bytes, refilling, counts, and in `sees` its belief about each member: alive, suspect or dead
    differing    the two `nodes`, the `count` of partitions in which they differ, and the first `limit` of these `partitions`
    """
    responses, _ = _ask_all(addresses, "/admin/status", "trees", timeout_s)
    if not responses:
        return {"ring": None, "nodes": [], "differing": []}
    ring = dict(max((response["ring"] for response in responses.values()), key=lambda ring: ring["version"]))
    nodes = []
    for member in ring.pop("members"):
        node = {field: member[field] for field in ("name", "state", "partitions")}
        if response := responses.get(member["name"]):
            node |= {field: value for field, value in response.items() if field not in ("ring", "trees")}
            node["sees"] = {other["name"]: other["status"] for other in response["ring"]["members"]}
        nodes.append(node | {"answers": response is not None})
    differing = []
    for one, other in combinations(sorted(responses), 2):
        unequal = _shared_roots(responses[one], other) ^ _shared_roots(responses[other], one)
        if partitions := sorted({int(partition) for partition, _ in unequal}):
            differing.append({"nodes": [one, other], "count": len(partitions), "partitions": partitions[:limit]})
    return {"ring": ring, "nodes": nodes, "differing": differing}


def locate(
    addresses: Sequence[str], bucket: str, key: str, bucket_type: str = "default", timeout_s: float = 1.0
) -> Document | None:
    """Return where a key belongs, and what each node holds of it.  Return None if no node answers.

    position     the key's place on the ring, from 0 to 1; there are also partition, keeps_siblings, owners and fallbacks
    actors       for the letter of each actor: the node that writes under it, or None if no process that answers does
    nodes        the owners and then the fallbacks, with name, owner, answers and unreachable_from.  A node that answers
                 also has stands_in_for, hint, sibling_count, its vector as in `seen: ["a:2", "b:1"]`,
                 and its siblings, each with dot, value (the beginning, or None for a delete), bytes and stamp_us

    Raises ValueError if the nodes refuse the names.
    """
    responses, refusals = _ask_all(addresses, key_path(bucket_type, bucket, key) + "/copy", "vector", timeout_s)
    if refusals and not responses:
        raise ValueError(refusals[0])
    if not responses:
        return None
    newest = max(responses.values(), key=lambda response: response["ring_version"])
    names = [*newest["owners"], *newest["fallbacks"]]
    letters, writers = _name_actors(responses, sorted(names))
    nodes = []
    for name in names:
        node = {"name": name, "owner": name in newest["owners"], "answers": name in responses}
        node["unreachable_from"] = [other for other, response in responses.items() if name in response["unreachable"]]
        if response := responses.get(name):
            node["stands_in_for"] = response["stand_ins"].get(name)
            node["hint"] = bool(response["siblings"]) and name not in response["owners"]
            node["seen"] = sorted(f"{letters[actor]}:{counter}" for actor, counter in response["vector"].items())
            siblings = [
                {"dot": f"{letters[each.pop('actor')]}:{each.pop('counter')}", **each} for each in response["siblings"]
            ]
            node["siblings"] = sorted(siblings, key=lambda sibling: sibling["dot"])
            node["sibling_count"] = response["sibling_count"]
        nodes.append(node)
    place = {field: newest[field] for field in ("position", "partition", "keeps_siblings", "owners", "fallbacks")}
    return place | {"actors": writers, "nodes": nodes}


def key_path(bucket_type: str, bucket: str, key: str) -> str:
    """Return the path of a key in the HTTP API.  Raises ValueError if a name is empty."""
    if not (bucket_type and bucket and key):
        raise ValueError("name a bucket and a key")
    names = (quote(os.fsencode(name), "") for name in (bucket_type, bucket, key))
    return "/types/{}/buckets/{}/keys/{}".format(*names)


def _ask_all(
    addresses: Sequence[str], path: str, field: str, timeout_s: float
) -> tuple[dict[str, Document], list[str]]:
    """Ask all nodes at once.  Return by node the responses that have `field`, and the texts of all 4xx errors."""
    refusals = []

    def ask(address: str) -> Document:
        host, _, port = address.rpartition(":")
        try:
            response = http((host.strip("[]"), int(port)), "GET", path, timeout_s=timeout_s)
            if 400 <= response.status < 500:
                refusals.append(response.body[:200].decode(errors="replace").strip())
            return dict(response.json(), address=address)
        except OSError, ValueError, TypeError:
            return {}

    with ThreadPoolExecutor(len(addresses) or 1) as threads:
        responses = {each["name"]: each for each in threads.map(ask, addresses) if field in each}
    return dict(sorted(responses.items())), refusals


def _shared_roots(response: Document, other: str) -> set[tuple[str, str]]:
    """Return each partition and its root hash, for the trees of a node that the node `other` must hold too."""
    return {pair for trees in response["trees"] if other in trees["holders"] for pair in trees["roots"].items()}


def _name_actors(responses: dict[str, Document], members: list[str]) -> tuple[dict[str, str], dict[str, str | None]]:
    """Return a letter for each actor in the vectors, and for each letter the node that writes under that actor.

    An actor of the first member is a, one of the second is b, and so on.  So a letter keeps its meaning from one call to
    the next, until its node stops.  The other actors get the letters after those.
    """
    unused = chain(ascii_lowercase, (f"z{number}" for number in count(1)))
    own_letters = {member: next(unused) for member in members}
    letters: dict[str, str] = {}
    writers: dict[str, str | None] = {}
    for actor in sorted({actor for response in responses.values() for actor in response["vector"]}):
        distances = {name: int(actor, 16) - int(each["first_actor"], 16) for name, each in responses.items()}
        writer = next((name for name, distance in distances.items() if 0 <= distance < ACTORS_OF_A_PROCESS), None)
        letters[actor] = own_letters.pop(writer or "", "") or next(unused)
        writers[letters[actor]] = writer
    return letters, dict(sorted(writers.items()))
