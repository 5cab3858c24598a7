"""A quorum read: all N replicas are asked, the client gets the merge of the first R, and read repair fixes stale ones.

An owner that holds nothing knows that the key does not exist.  A fallback that holds nothing knows nothing, and neither does
an owner that has lost its disk.  Such a node counts only if it holds a copy.  Otherwise two empty fallbacks would outvote
the one living owner, and answer "not found".  An owner that has lost data is called *refilling* until it has it back.

Source: Dynamo §4.5, and §5 for read repair.
"""

from operator import attrgetter
from typing import Any

from ..cluster.ring import Preference
from ..encoding import merge_encoded
from ..errors import Unreadable
from ..network.route import ignore
from ..replica import NO_DIGEST
from ..storage.record import digest_of
from ..wire.peer import GET, PUT
from .operation import Operation


class Read(Operation):
    """One read.  The client's reply gets the encoded merge, which is empty if the key is not found.

    _own       this node's copy, if it is an owner; like all copies here, it is encoded, and empty if there is none
    _copies    the copy of each node that has answered
    _merged    the merge of all copies so far
    _hinted    the copy that was sent to empty fallbacks, if any was
    """

    __slots__ = ("_arguments", "_copies", "_hinted", "_merged", "_own")

    required_votes = attrgetter("r", "pr")

    def begin(self) -> None:
        """Read this node's own copy, and ask the others.  Those whose copy has the same digest need not send it."""
        self._copies: dict[str, bytes] = {}
        is_holder = self.peers.name in self.tally.holders
        try:
            self._own = self.coordinator.replica.read(self.key) if is_holder else b""
        except Unreadable:  # `send_request` tries again, and the failure then counts like that of any other node
            self._own = b""
        self._merged = b""
        own_digest = digest_of(self.key, self._own) if self._own else NO_DIGEST
        self._arguments = (self.key, own_digest)
        self._hinted = b""
        self.send_to_holders()

    def send_request(self, name: str) -> None:
        """Ask the node `name` for its copy.  If this node has read its own already, that counts as its reply."""
        if name == self.peers.name and self._own:
            result = (None, self.peers.view.refilling)  # None means "the same copy as yours"
            self.coordinator.when_readable(self.key, self.on_reply, name, result)
        else:
            self.peers.call(name, GET, self.ring_version, self._arguments, self.on_reply)

    def record_reply(self, name: str, result: Any) -> None:
        """Merge the copy of the node `name` into the result.  An owner that has lost nothing also gets a vote."""
        if name in self._copies:  # the node's second reply confirms the hint that it was sent
            self._copies[name] = self._hinted
            return
        copy, is_refilling = result
        if copy is None:  # the node has the same copy as this one
            copy = self._own
        self._copies[name] = copy
        if copy != self._merged:
            self._merged = merge_encoded(self._merged, copy) if self._merged else copy
        if not is_refilling and name in self.tally.holders:
            self.acked.add(name)

    def check_quorum(self) -> None:
        """Answer the client if R replicas have answered.  If no more will, try to gain the votes of empty fallbacks."""
        votes = self._votes()
        if self.is_met(votes):
            self.respond(self._merged)
            return
        if self.tally.expects_more or self._hinted:
            return
        _, owner_votes = votes
        if self._merged and owner_votes >= self.primary_needed:  # fallbacks cannot make up for missing PR votes
            self._copy_to_fallbacks()

    def _votes(self) -> tuple[int, int]:
        """Return the votes so far: all of them, and those of owners alone."""
        tally = self.tally
        if not tally.expects_more:
            return self._final_votes()
        if self.quorum.notfound_ok:  # an owner's "not found" is a vote like any other
            return tally.votes(self.acked)

        # The read waits for owners that have the key.  With `basic_quorum`, it stops waiting when most owners lack it.
        found = {name for name in self.acked if self._copies[name]}
        not_found_votes, _ = tally.votes(self.acked - found)
        most_lack_it = not_found_votes > len(tally.preference.owners) // 2
        if self.quorum.basic_quorum and most_lack_it:
            return tally.votes(self.acked)
        return tally.votes(found)

    def _final_votes(self) -> tuple[int, int]:
        """Return the votes when no working node is left to answer.

        Fallbacks and refilling owners count only now, so that an old hint cannot outrun an owner that works.
        """
        tally = self.tally
        holders = set(tally.holders)
        if holders <= self._copies.keys():  # all owners have answered, so none could know more than a refilling one
            return tally.votes(holders)
        with_copy = {name for name, copy in self._copies.items() if copy}
        all_votes, _ = tally.votes(self.acked | with_copy)
        _, owner_votes = tally.votes(self.acked)
        return all_votes, owner_votes

    def _copy_to_fallbacks(self) -> None:
        """Send an owner's copy to the empty fallbacks.  Each keeps it as a hint, and then counts for the quorum.

        This keeps a key readable while two of its three owners are dead, and it puts the last copy on more disks.
        """
        if not any(owner in self.acked for owner in self.tally.preference.owners):
            return
        self._hinted = self._merged
        empty = [name for name, copy in self._copies.items() if not copy and name not in self.acked]
        self.tally.waiting.update(empty)
        for name in empty:
            self.peers.call(name, PUT, self.ring_version, (self.key, self._hinted, NO_DIGEST), self.on_reply)

    def after_last_reply(self) -> None:
        """Send the merge to every owner that has answered with something else.  This is read repair."""
        for name, copy in self._copies.items():
            # No copy is sent after the deadline, since the removal of tombstones relies on that limit to its age.
            if copy != self._merged and name in self.tally.holders and self.peers.now() < self.deadline:
                self._count_repair(name)
                self.peers.call(name, PUT, self.ring_version, (self.key, self._merged, NO_DIGEST), ignore)

    def _count_repair(self, name: str) -> None:
        """Count a read repair for the statistics and for the log."""
        self.coordinator.counts["read_repairs_total"] += 1
        sentence = "{node} repaired {count} stale replica{s} on {owners} after reading"
        self.coordinator.replica.summaries.note("read repair", sentence, self.key, owners=[name])

    def failure_text(self) -> str:
        return self.unsatisfied_text("R", self._votes())

    def restart(self, preference: Preference) -> None:
        Read(self.coordinator, self.key, self.quorum, preference, self.on_result, self.deadline).begin()
