"""The votes for a key that moves to another owner, because a node joins or leaves the cluster.

The request goes to both the old and the new owner, and the two share one vote.  So a quorum is one of the old owners and one
of the new owners at once.  If c hands the key to d:

    replied   given up   it counts
    c d                  as the vote of an owner
    c                    not yet
    d                    not yet
    c         d          like the vote of a fallback; c hands its copy over later
"""

from ..cluster.ring import Preference
from .read_tally import ReadTally
from .tally import Tally, Votes


class MovingTally(Tally):
    """The tally of a write to a key that is moving.  The key's *holders* are its old and its new owners."""

    __slots__ = ()

    def __init__(self, preference: Preference, votes_needed: int, owner_votes_needed: int, is_sloppy: bool) -> None:
        super().__init__(preference, votes_needed, owner_votes_needed, is_sloppy)
        self.waiting = {*preference.holders}

    def _give_up(self, node: str) -> str | None:
        """Stop relying on `node`.  A new owner needs no fallback, because its old owner stands in."""
        is_new_owner = node in self.preference.holders and node not in self.preference.owners
        if is_new_owner:
            self.given_up.add(node)
            return None
        return super()._give_up(node)

    def count(self, voters: set[str]) -> Votes:
        """Return the votes that the nodes `voters` give, as in the table above."""
        preference = self.preference
        fallbacks = voters.difference(preference.holders)
        all_votes = len(fallbacks)
        owner_votes = 0
        for owner in voters.intersection(preference.owners):
            missing_successors = {new for old, new in preference.successors if old == owner and new not in voters}
            if not missing_successors:
                owner_votes += 1
            if missing_successors <= self.given_up:
                all_votes += 1
        return all_votes, owner_votes


class MovingReadTally(ReadTally, MovingTally):
    """The tally of a read of a key that is moving."""

    __slots__ = ()
