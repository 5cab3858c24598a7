"""A read: all N replicas are asked, the client gets the merge of the first R, and stale replicas are repaired.

An owner that holds nothing knows that the key does not exist.  A fallback that holds nothing knows nothing, and neither does
an owner that has lost its disk.  Such a node counts only if it holds a copy.  Otherwise two empty fallbacks would outvote
the one living owner, and answer "not found".

Source: Dynamo §4.5, and §5 for read repair.
"""

from operator import attrgetter
from typing import Any

from ..cluster.ring import Preference
from ..network.route import ignore
from ..storage.record import digest_of
from ..versions import merge_encoded
from ..wire.peer import GET, PUT
from .operation import Operation


class Read(Operation):
    """One read.  The client's reply gets the encoded merge, which is empty if the key is not found."""

    __slots__ = ("_arguments", "_copies", "_hinted", "_merged", "_own")

    counts_of = attrgetter("r", "pr")

    def begin(self) -> None:
        """Read this node's own copy, and ask the others.  Those whose copy has the same digest need not send it."""
        self._copies: dict[str, bytes] = {}
        is_holder = self.peers.name in self.tally.holders
        self._merged = self._own = self.coordinator.replica.read(self.key) if is_holder else b""
        self._arguments = (self.key, digest_of(self.key, self._own) if self._own else 0)
        self._hinted = b""
        self.ask_holders()

    def ask(self, name: str) -> None:
        if name == self.peers.name and self._own:
            self.on_answer(name, (None, self.peers.view.refilling))
        else:
            self.peers.call(name, GET, self.version, self._arguments, self.on_answer)

    def take(self, name: str, result: Any) -> None:
        if name in self._copies:  # the node's second reply confirms the hint that it was sent
            self._copies[name] = self._hinted
            return
        copy, is_refilling = result
        self._copies[name] = copy = self._own if copy is None else copy
        if copy != self._merged:
            self._merged = merge_encoded(self._merged, copy) if self._merged else copy
        if not is_refilling and name in self.tally.holders:
            self.agreed.add(name)

    def judge(self) -> None:
        votes = self._votes()
        if self.is_met(votes):
            self.answer(self._merged)
        elif not self.tally.expects_more and self._merged and not self._hinted and votes[1] >= self.primary_needed:
            self._copy_to_fallbacks()

    def _votes(self) -> tuple[int, int]:
        """Return the votes so far: all of them, and those of owners alone."""
        tally = self.tally
        quorum = self.quorum
        copies = self._copies
        if tally.expects_more:
            if quorum.notfound_ok:
                return tally.votes(self.agreed)
            found = {name for name in self.agreed if copies[name]}
            most_lack_it = tally.votes(self.agreed - found)[0] > len(tally.preference.owners) // 2
            return tally.votes(self.agreed if quorum.basic_quorum and most_lack_it else found)

        # The other nodes count only now, so that an old hint cannot outrun an owner that works.
        holders = set(tally.holders)
        if holders <= copies.keys():  # no owner is left that could know more than a refilling one
            return tally.votes(holders)
        holding = {name for name, copy in copies.items() if copy}
        return tally.votes(self.agreed | holding)[0], tally.votes(self.agreed)[1]

    def _copy_to_fallbacks(self) -> None:
        """Send an owner's copy to the empty fallbacks.  Each keeps it as a hint, and then counts for the quorum.

        This keeps a key readable while two of its three owners are dead, and it puts the last copy on more disks.
        """
        if not any(owner in self.agreed for owner in self.tally.preference.owners):
            return
        self._hinted = self._merged
        empty = [name for name, copy in self._copies.items() if not copy and name not in self.agreed]
        self.tally.waiting.update(empty)
        for name in empty:
            self.peers.call(name, PUT, self.version, (self.key, self._hinted, 0), self.on_answer)

    def conclude(self) -> None:
        """Send the merge to every owner that has answered with something else.  This is read repair."""
        for name, copy in self._copies.items():
            if copy != self._merged and name in self.tally.holders and self.peers.now() < self.deadline:
                self._count_repair(name)
                self.peers.call(name, PUT, self.version, (self.key, self._merged, 0), ignore)

    def _count_repair(self, name: str) -> None:
        self.coordinator.counts["read_repairs_total"] += 1
        sentence = "{node} repaired {count} stale replica{s} on {owners} after reading"
        self.coordinator.replica.summaries.note("read repair", sentence, self.key, owners=[name])

    def shortfall(self) -> str:
        return self.unsatisfied("R", self._votes())

    def begin_again(self, preference: Preference) -> None:
        Read(self.coordinator, self.key, self.quorum, preference, self.reply, self.deadline).begin()
