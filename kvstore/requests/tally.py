"""The count of one sloppy quorum: who was asked, who stands in for whom, and how many votes there are.

    preference list    a  b  c | d  e        N = 3: three owners, then the fallbacks
    b is given up      a  .  c | d           d is asked too; it counts for W and R, but not for PW and PR

Source: Dynamo §4.5 and §4.6.  Next: operation.py sends the requests.
"""

from ..cluster.ring import Names, Preference


class Tally:
    """The nodes of one read or write.

    holders     the owners; while the range moves to another node, both the old and the new ones
    fallbacks   the fallbacks that were not asked yet
    waiting     the nodes that were asked and have not answered
    given_up    the nodes that have failed or are slow; a slow node still counts if it answers
    """

    __slots__ = ("fallbacks", "given_up", "holders", "preference", "waiting")

    def __init__(self, preference: Preference, fallbacks: Names) -> None:
        self.preference = preference
        self.fallbacks = fallbacks
        self.holders = preference.holders
        self.waiting = {*self.holders}
        self.given_up: set[str] = set()

    @property
    def expects_more(self) -> bool:
        """Whether a node that is believed to work has not answered yet."""
        return not self.waiting <= self.given_up

    def next_fallback_for(self, name: str) -> str | None:
        """Stop counting on a node, and return the fallback that is to be asked in its place, if there is one.

        A new owner of a moving range needs no fallback.  The old owner stands in for it, and hands its copy over later.
        """
        if name in self.given_up:
            return None
        self.given_up.add(name)
        is_new_owner = name in self.holders and name not in self.preference.owners
        if is_new_owner or not self.fallbacks:
            return None
        fallback = self.fallbacks[0]
        self.fallbacks = self.fallbacks[1:]
        self.waiting.add(fallback)
        return fallback

    def votes(self, acked: set[str]) -> tuple[int, int]:
        """Return the votes of the nodes `acked`: all of them, and those of owners alone."""
        owners, successors, holders, _ = self.preference
        if not successors:
            votes = len(acked)
            primary = len(acked.intersection(owners))
        else:
            # The range moves, so an old owner votes only together with its successors, which are the new owners.
            # If a successor was given up, the old owner stands in for it, and then counts like a fallback.
            votes = len(acked.difference(holders))  # the fallbacks
            primary = 0
            for owner in acked.intersection(owners):
                missing = {new for old, new in successors if old == owner and new not in acked}
                if not missing:
                    primary += 1
                if missing <= self.given_up:
                    votes += 1
        return votes, primary
