"""The bugs that `mini simulate kv --bug NAME` plants in kvstore.  chaos/planted.py explains the columns."""

from dataclasses import replace
from functools import partial
from typing import Any

from chaos.kv import scenes
from chaos.kv.checker import SLOPPY, STRICT, WEAK
from chaos.kv.clients import QUORUM_OPTIONS
from chaos.kv.simulated import drawn_plan, judge_kv, kv_run
from chaos.planted import Bug, Change
from hashring import ring
from kvstore import versions
from kvstore.cluster.changes import Changes
from kvstore.cluster.membership import Membership
from kvstore.cluster.ring import _preference
from kvstore.cluster.view import View
from kvstore.node import Node
from kvstore.repair.hints import Handoff
from kvstore.repair.merkle import Subtree
from kvstore.repair.tombstones import Tombstones
from kvstore.repair.transfer import Transfer
from kvstore.replica import Replica
from kvstore.requests.conditional import ConditionalWrites
from kvstore.requests.coordinator import Coordinator
from kvstore.requests.operation import Operation
from kvstore.requests.read_tally import ReadTally
from kvstore.requests.tally import Tally
from kvstore.requests.write import Overwrite, Write
from kvstore.storage import merge
from kvstore.storage.bitcask import Bitcask
from simulation.world import Scenario, World

USUAL: dict[str, Any] = {"seconds": (1.0, 3.0), "pause_s": 0.08, "quorums": (STRICT, SLOPPY, WEAK), "hot_keys": 3}
SLOW_DISKS = partial(judge_kv, slow_disks=True)


def under(*faults: str, **fields: Any) -> Scenario[object]:
    """Return the scenario with all these faults at once, and with these `fields` in its plan."""

    async def judge(world: World) -> None:
        plan = drawn_plan(world.random("plan"))
        await kv_run(world, replace(plan, faults=faults, overlap=len(faults), **USUAL | fields))

    return judge


async def _with_new_preferences(world: World) -> None:
    """Play a run that shares no preference list with other runs.  A process caches them, right or wrong."""
    _preference.cache_clear()
    try:
        await under("crash", rounds=1)(world)
    finally:
        _preference.cache_clear()


# fmt: off
BUGS = [
    # Consistent hashing
    Bug("virtual-nodes-as-replicas", "The replicas of a key go to the next N points, even if one node has several of them.",
        Change(ring.nodes_after, "return list(found)",
               "first = bisect_left(positions, position)\n"
               "return [nodes[(first + step) % len(nodes)] for step in range(count)]"),
        verdict="replicas are not 3 equal ones", needs=_with_new_preferences, seed=1),

    # Quorums
    Bug("ack-before-quorum", "A write is acknowledged before W replicas have it.",
        Change(Write.begin, "self.send_to_holders()", "self.respond(copy)\nself.send_to_holders()"),
        verdict="lost Write", needs=under("flapping", quorums=(STRICT,)), seed=13),
    Bug("one-vote-is-enough", "If the other replicas do not answer, one vote counts as a quorum.",
        Change(Tally.is_met, "self.votes_needed", "1"),
        verdict="is lost although only one disk", needs=scenes.lonely_write, seed=1),
    Bug("ack-before-fsync", "A write is acknowledged before it is durable, as with `--sync everysec`.",
        Change(Node.__init__, 'settings.sync == "always"', "False"),
        verdict="lost Write", needs=under("blackout", sync="always"), seed=10),
    Bug("read-before-fsync", "A replica shows a copy that a power failure could still take back.",
        Change(Coordinator.when_readable, "if self._syncs_always and", "if False and"),
        verdict="answered get before", needs=under("crash", rounds=1, sync="always", hot_keys=1), seed=1),
    Bug("append-behind-hole", "After a failed fsync, a restarted node appends behind bytes that never reach the disk.",
        Change(Bitcask._scan_newest, "self._rewrite(number, data)", "pass"),
        verdict="lost Write|Records are lost", seed=5,
        needs=under("clock_jump", rounds=0, nodes=1, sync="always", file_size="32mb", all_crash="after a failed fsync")),
    Bug("fallback-counts-as-owner", "A fallback node counts for PW, which only the owners of a key may do.",
        Change(Tally.count, "return all_votes, owner_votes", "return all_votes, all_votes"),
        verdict="lost Write", needs=under("flapping", quorums=(STRICT,)), seed=13),
    Bug("empty-fallback-counts", "A fallback node that has never seen the key counts for a read's quorum.",
        Change(ReadTally._final_votes, " if copy}", "}"),
        verdict="lost Write", needs=under("kill_two", "crash"), seed=2),
    Bug("wiped-owner-counts", "An owner that has lost its disk counts for a read's quorum before it is refilled.",
        Change(View.enter, "self.name in ring.members", "False"),
        verdict="lost Write", needs=under("wipe"), seed=2),
    Bug("write-forwarded-twice", "A write is forwarded to a second node although the first may have executed it.",
        Change(Coordinator._on_forwarded, "isinstance(result, Unavailable)", "isinstance(result, (Unavailable, NoAnswer))"),
        verdict="two siblings", needs=under("pause"), seed=113),
    Bug("no-fallback", "No fallback node stands in for an owner that does not answer.",
        Change(Tally._give_up, "if not self.unused_fallbacks", "if True"),
        verdict="no progress during", needs=under("clock_jump", rounds=0, outage="crash"), seed=1),
    Bug("hung-owner-awaited", "A fallback node stands in for an owner that is down, but not for one whose disk hangs.",
        Change(Operation._on_slow, "self._phase is OVER", "True"),
        verdict="no progress during hung_disk", needs=SLOW_DISKS, seed=17),
    Bug("weak-write-shed", "While some node is slow, a write with W=1 is acknowledged and then dropped.",
        Change(Coordinator._route_write, "if me in owners:",
               'if quorum.w == 1 and self.peers.slow:\n    reply(b"")\nelif me in owners:'),
        verdict="lost Write.*quorum='weak'", needs=SLOW_DISKS, seed=17),
    Bug("coordinator-as-first-fallback", "If all owners are down, a write counts its coordinator as the first fallback.",
        Change(Coordinator._route_write, "self._make(key, change, quorum, preference, reply)",
               "me_first = tuple(sorted(preference.fallbacks, key=lambda name: name != me))\n"
               "self._make(key, change, quorum, preference._replace(fallbacks=me_first), reply)"),
        verdict="misses the last write", needs=under("clock_jump", rounds=0, outage="crash", n_val=1), seed=1),

    # Versions
    Bug("dot-reused-after-wipe", "A node that has lost its disk gives out the same version numbers again.",
        Change(Replica.make_version, "next(self._new_actors)", "self._on_unreadable.__self__.view.name.encode()[-1]"),
        verdict="the same dot", needs=under("wipe", hot_keys=10, rounds=3), seed=26),
    Bug("dot-reused-after-handoff", "A node that has handed a key off gives out the same version numbers again.",
        Change(Replica._changed, "self._actors.pop(key, None)", "pass"),
        verdict="the same dot", needs=under("all_alone", quorums=(WEAK,), seconds=(4.0, 5.0)), seed=10),
    Bug("merge-drops-sibling", "A merge keeps only one of two concurrent values.",
        Change(versions.merge, "other.vector), siblings)", "other.vector), sorted(siblings)[-1:])"),
        verdict="lost Write", needs=under("partition"), seed=1),
    Bug("merge-keeps-last-write", "Of two concurrent values, a merge keeps the one with the later timestamp.",
        Change(versions.merge, "other.vector), siblings)", "other.vector), siblings).last_write()"),
        verdict="is lost although no later write", needs=scenes.split_cart, seed=1),
    Bug("merge-keeps-replaced-value", "A merge keeps a value that a later write has replaced.",
        Change(versions.surviving, " if counter > seen.get(actor, 0)", ""),
        verdict="revived", needs=under("partition"), seed=1),
    Bug("write-replaces-unseen", "A write replaces values that its client has not read.",
        Change(versions.write, "covers(context, sibling)", "covers(vector, sibling)"),
        verdict="lost Write", needs=under("clock_jump"), seed=6),
    Bug("clock-decides-later-set", "A SET loses to an earlier one that its node has missed, if that node's clock is behind.",
        Change(Overwrite.record_reply, "result is not None", "False"),
        verdict="GET returns b.* after the SET of", seed=2,
        needs=under("partition", sets=True, sync="always", usual=(QUORUM_OPTIONS[STRICT], QUORUM_OPTIONS[STRICT]))),
    Bug("condition-checked-anywhere", "Each node checks the condition of a write by itself, so two clients can both pass it.",
        Change(ConditionalWrites.put, "ask(first, ", "ask(self._peers.name, "),
        verdict="have both created", needs=scenes.two_new_carts, seed=1),

    # Repair
    Bug("repair-overwrites", "Read repair and handoff overwrite a replica's copy instead of merging with it.",
        Change(Replica.merge, "if self.digest(key)", "if made_from and self.digest(key)"),
        verdict="overwritten", needs=under("crash"), seed=1),
    Bug("newer-hint-dropped", "A hint is dropped after its handoff, although a newer write has changed it meanwhile.",
        Change(Handoff._drop, "drop(key, digest)", "drop(key, self._replica.digest(key))"),
        verdict="never got", needs=under("one_way", "flapping", hot_keys=1, pause_s=0.02), seed=20),
    Bug("hint-dropped-early", "A hint is dropped while one of its owners is down.",
        Change(Handoff.__init__, "self._owners = owners", "self._owners = reachable"),
        verdict="never got", needs=under("crash"), seed=2),
    Bug("push-answered-before-fsync", "An owner confirms a handoff before the copies are durable.",
        Change(Transfer._on_push, "self._replica.store.when_durable(partial(reply, None))", "reply(None)"),
        verdict="push before", needs=under("crash", rounds=1), seed=4),
    Bug("delete-leaves-no-tombstone", "A delete removes the key, and leaves no tombstone.",
        Change(Replica._put, "kind = TOMBSTONE", "kind = DROPPED"),
        verdict="revived", needs=scenes.missed_delete, seed=1),
    Bug("tombstone-dropped-early", "A tombstone is dropped without asking whether all members have it.",
        Change(Tombstones.round, "ring = self._view.ring",
               "ring = self._view.ring\nself._on_reap(self._replica.tombstones.copy())"),
        verdict="revived", needs=under("crash"), seed=1),
    Bug("tree-keeps-old-digest", "The Merkle tree keeps the digest of a value that was replaced.",
        Change(Subtree.replace, "old ^ new", "new"),
        verdict="not settled .*the trees of", needs=under("crash", rounds=1), seed=4),
    Bug("read-error-forgets-key", "If a node cannot read a record for a moment, it forgets the key.",
        Change(Replica.read, "self._note_unreadable(key, error)",
               'self.store.forget(position_of(key) >> PARTITION_SHIFT, key)\nreturn b""'),
        verdict="lost Write", needs=under("clock_jump", rounds=1, nodes=1, bad_reads=True), seed=1),
    Bug("compaction-drops-live-records", "The merge of data files forgets the records that are still in use.",
        Change(merge.move_live_records, "store.put(partition, key, kind, value)", "store.forget(partition, key)"),
        verdict="lost Write", needs=under("clock_jump"), seed=6),

    # Membership
    Bug("new-owner-serves-early", "A new owner serves reads before it has received its keys.",
        Change(Changes._receive, "await self._anti_entropy.exchange(name, ring.version)", "pass"),
        verdict="lost Write", needs=under("join", "leave"), seed=13),
    Bug("write-skips-new-owner", "While a key moves, its writes are not sent to the new owner.",
        Change(Write.send_request, "self.peers.call(name, PUT,",
               "if name not in self.preference.owners:\n    self.on_reply(name, None)\n"
               "else: self.peers.call(name, PUT,"),
        verdict="too few", needs=under("leave", "one_way", quorums=(STRICT,), pause_s=0.02), seed=1),
    Bug("full-disk-forgets-ring", "A node with a full disk keeps a new ring only in memory, so a restart forgets it.",
        Change(View.save, "self.with_reserve(write)", "write()"),
        verdict="forgotten a change of the ring", needs=under("disk_full", "join", rounds=1, combined=True), seed=1),
    Bug("death-not-refuted", "A member that hears of its own death does not refute it with a higher incarnation.",
        Change(Membership.hear, "heard.incarnation + 1", "heard.incarnation"),
        verdict="not settled .*'up'", needs=under("crash", rounds=1), seed=2),
]
# fmt: on
