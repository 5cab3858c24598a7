"""The votes of a read, in which not every reply counts.

An owner that holds nothing knows that the key does not exist.  A fallback that holds nothing knows nothing, and neither does
an owner that has lost its disk.  Such a node counts only if it holds a copy.  Otherwise two empty fallbacks would outvote
the one living owner, and answer "not found".  An owner that has lost data is called *refilling* until it has it back.
"""

from ..cluster.buckets import Quorum
from ..cluster.ring import Preference
from .tally import Tally, Votes


class ReadTally(Tally):
    """The tally of a read.  After `on_reply`, it is told by `on_copy` what the reply says.

    copies     the encoded copy of each node that has replied, which is empty if it has none
    trusted    the owners among them that are not refilling, so that their "not found" is true
    """

    __slots__ = ("_quorum", "copies", "trusted")

    def __init__(self, preference: Preference, quorum: Quorum) -> None:
        super().__init__(preference, quorum.r, quorum.pr, quorum.sloppy)
        self._quorum = quorum
        self.copies: dict[str, bytes] = {}
        self.trusted: set[str] = set()

    # What the nodes hold

    def on_copy(self, node: str, copy: bytes, is_refilling: bool) -> None:
        """Note the copy with which `node` has replied."""
        self.copies[node] = copy
        if not is_refilling and node in self.preference.holders:
            self.trusted.add(node)

    def await_empty_fallbacks(self) -> list[str]:
        """Return the nodes that have no vote for lack of a copy, and wait for them again.  Each is to be sent a hint."""
        empty = [node for node, copy in self.copies.items() if not copy and node not in self.trusted]
        self.waiting.update(empty)
        return empty

    def on_hint_stored(self, node: str, hint: bytes) -> None:
        """Note that the empty fallback `node` now holds `hint`, which gives it a vote."""
        self.copies[node] = hint

    # What that means for the read

    def votes(self) -> Votes:
        """Return the votes so far.  While a working node may still reply, only the trusted owners have one."""
        if not self.awaits_working_node():
            return self._final_votes()
        if self._quorum.notfound_ok:  # an owner's "not found" is a vote like any other
            return self.count(self.trusted)

        # The read waits for owners that have the key.  With `basic_quorum`, it stops waiting when most owners lack it.
        found = {name for name in self.trusted if self.copies[name]}
        not_found_votes, _ = self.count(self.trusted - found)
        most_lack_it = not_found_votes > len(self.preference.owners) // 2
        if self._quorum.basic_quorum and most_lack_it:
            return self.count(self.trusted)
        return self.count(found)

    def _final_votes(self) -> Votes:
        """Return the votes when no working node is left to answer.

        Fallbacks and refilling owners count only now, so that an old hint cannot outrun an owner that works.
        """
        holders = set(self.preference.holders)
        if holders <= self.copies.keys():  # all owners have answered, so none could know more than a refilling one
            return self.count(holders)
        with_copy = {name for name, copy in self.copies.items() if copy}
        all_votes, _ = self.count(self.trusted | with_copy)
        _, owner_votes = self.count(self.trusted)
        return all_votes, owner_votes
