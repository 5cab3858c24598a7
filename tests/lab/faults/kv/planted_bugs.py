"""A key-value store that is wrong in one place, to show that the simulation would have noticed.

Each bug replaces a few words in the source of one function while a seed runs.
"""

from dataclasses import replace
from typing import NamedTuple
from unittest.mock import patch

from kvstore import versions
from kvstore.cluster.changes import Changes
from kvstore.cluster.membership import Membership
from kvstore.cluster.view import View
from kvstore.node import Node
from kvstore.repair.hints import Hints
from kvstore.repair.merkle import Tree
from kvstore.repair.tombstones import Tombstones
from kvstore.replica import Replica
from kvstore.requests.coordinator import Coordinator
from kvstore.requests.read import Read
from kvstore.requests.tally import Tally
from kvstore.requests.write import Write
from kvstore.storage import merge
from lab.faults.kv.checker import SLOPPY, STRICT, WEAK
from lab.faults.kv.simulated import drawn_plan, kv_run
from tests.lab.faults.mutation import mutated


class Bug(NamedTuple):
    """`told` are words of the expected verdict.  `faults` and `plan` say what the seeds must hold."""

    owner: object
    function: str
    right: str
    wrong: str
    told: str
    faults: str
    plan: dict | None = None


STRICTLY = {"quorums": (STRICT,)}

# fmt: off
BUGS = {
    "a write is acknowledged before its quorum": Bug(
        Write, "begin", "self.ask_holders()", "self.answer(copy); self.ask_holders()", "lost", "flapping", STRICTLY),
    "a fallback counts for PW": Bug(
        Tally, "votes", "return votes, primary", "return votes, votes", "lost", "flapping", STRICTLY),
    "a dot is used twice after a wipe": Bug(
        Replica, "make_version", "next(self._new_actors)", "self._on_loss.__self__.view.name.encode()[-1]",
        "the same dot", "wipe", {"hot_keys": 10, "rounds": 3}),
    "a dot is used twice after a handoff": Bug(
        Replica, "_changed", "self._actors.pop(key, None)", "pass", "the same dot", "all_alone",
        {"quorums": (WEAK,), "seconds": (4.0, 5.0)}),
    "an empty fallback counts for a read": Bug(
        Read, "_votes", " if copy}", "}", "lost", "kill_two crash"),
    "a wiped owner counts for a read": Bug(
        View, "enter", "self.name in ring.members", "False", "lost", "wipe"),
    "a hint is dropped while a newer one arrives": Bug(
        Hints, "_drop", "drop(key, digest)", "drop(key, self._replica.digest(key))", "never got", "one_way flapping",
        {"hot_keys": 1, "pause_s": 0.02}),
    "a hint is dropped while an owner is down": Bug(
        Hints, "round", "if up == owners and failed.isdisjoint(owners)", "if True", "never got", "crash"),
    "a merge drops a sibling": Bug(
        versions, "merge", "other.vector), siblings)", "other.vector), sorted(siblings)[-1:])", "lost", "partition"),
    "a write replaces what its client has not seen": Bug(
        versions, "write", "covers(context, sibling)", "covers(vector, sibling)", "lost", "clock_jump"),
    "a merge keeps a replaced sibling": Bug(
        versions, "merge", "if not covers(one.vector, each)", "if each not in siblings", "revived", "partition"),
    "read repair and handoff overwrite": Bug(
        Replica, "merge", "if self.digest(key)", "if made_from and self.digest(key)", "overwritten", "crash"),
    "a write is passed on twice": Bug(
        Coordinator, "_on_placed", "isinstance(result, Unavailable)", "isinstance(result, (Unavailable, NoAnswer))",
        "two siblings", "pause"),
    "a tombstone goes without asking the members": Bug(
        Tombstones, "round", "ring = self._view, self._view.ring",
        "ring = self._view, self._view.ring; self._on_reap(self._replica.tombstones.copy())", "revived", "crash"),
    "a new owner answers too soon": Bug(
        Changes, "_receive", "await self._anti_entropy.exchange(name, ring.version)", "pass", "lost", "join leave"),
    "a write forgets the new owner": Bug(
        Write, "ask", "self.peers.call(name, PUT,",
        "self.on_answer(name, None) if name not in self.tally.preference.owners else self.peers.call(name, PUT,",
        "too few", "leave one_way", {"quorums": (STRICT,), "pause_s": 0.02}),
    "a write is acknowledged before its fsync": Bug(
        Node, "__init__", 'settings.sync == "always"', "False", "lost", "blackout", {"sync": "always"}),
    "the merge of files forgets live records": Bug(
        merge, "move_live_records", "store.put(partition, key, entry[0], value)", "store.forget(partition, key)",
        "lost", "clock_jump"),
    "a tree keeps the old digest": Bug(
        Tree, "replace", "old ^ new", "new", "not settled", "crash", {"rounds": 1}),
    "a member does not deny its death": Bug(
        Membership, "hear", "rumour[0] + 1", "rumour[0]", "not settled", "crash", {"rounds": 1}),
}
# fmt: on


async def judge_planted(world, name, planted=True):
    bug, faults = BUGS[name], tuple(BUGS[name].faults.split())
    usual = {"seconds": (1.0, 3.0), "pause_s": 0.08, "quorums": (STRICT, SLOPPY, WEAK), "hot_keys": 3}
    plan = replace(drawn_plan(world.random("plan")), faults=faults, overlap=len(faults), **usual | (bug.plan or {}))
    with patch.object(bug.owner, bug.function, mutated(bug) if planted else getattr(bug.owner, bug.function)):
        await kv_run(world, plan)
