"""A sloppy quorum: count the replies to one read or write, choose fallbacks, and decide whether the request has succeeded.

A request goes to the N *owners* of its key, and each reply is a *vote*.  A read needs R votes, and a write W.
If an owner fails or is slow, the request also goes to a *fallback*, the next node on the ring, which votes in its place.
That makes the quorum *sloppy*.  A client can also demand that PR or PW of the votes come from owners.

A write with W = 2 to the owners a, b and c, where b is slow and c is down:

    event            returns   waiting   replied   verdict
    (the start)                a b c               UNDECIDED
    on_reply(a)                b c       a         UNDECIDED
    on_failure(c)    d         b d       a         UNDECIDED    the request goes to the fallback d
    on_slow(b)       e         b d e     a         UNDECIDED    it goes to e as well, but b may still reply
    on_reply(d)                b e       a d       MET          the client gets its response

Source: Dynamo §4.5 and §4.6.  Next: operation.py sends the requests, watches the clock, and reports these events.
moving_keys.py has the tally for a key that is moving to other owners.
"""

from enum import Enum, auto

from ..cluster.ring import Preference

Votes = tuple[int, int]
"""The number of all votes, and how many of them come from owners."""


class Verdict(Enum):
    """What the replies so far mean for the client."""

    MET = auto()
    UNDECIDED = auto()
    FAILED = auto()


MET, UNDECIDED, FAILED = Verdict


class Tally:
    """The votes of one read or write.  `preference` lists the key's owners and, in the order of the ring, its fallbacks."""

    __slots__ = (
        "given_up",
        "owner_votes_needed",
        "preference",
        "replied",
        "unused_fallbacks",
        "votes_needed",
        "waiting",
    )

    def __init__(self, preference: Preference, votes_needed: int, owner_votes_needed: int, is_sloppy: bool) -> None:
        self.preference = preference
        self.unused_fallbacks = preference.fallbacks if is_sloppy else ()
        self.votes_needed = votes_needed  # R or W
        self.owner_votes_needed = owner_votes_needed  # PR or PW

        self.waiting = {*preference.owners}  # the nodes that were asked, and have neither replied nor failed
        self.replied: set[str] = set()
        self.given_up: set[str] = set()  # the nodes that have failed or are slow

    def require_at_most(self, votes: int) -> None:
        """Lower the quorum to `votes`, for a cluster that has fewer than N nodes."""
        self.votes_needed = min(self.votes_needed, votes)
        self.owner_votes_needed = min(self.owner_votes_needed, votes)

    # What happens to the nodes

    def on_reply(self, node: str) -> None:
        """Note that `node` has carried out the request."""
        self.waiting.discard(node)
        self.replied.add(node)

    def on_failure(self, node: str) -> str | None:
        """Note that `node` will not reply.  Return the fallback to ask in its place, if there is one."""
        self.waiting.discard(node)
        return self._give_up(node)

    def on_failure_after_deadline(self, node: str) -> None:
        """Note that `node` will not reply, when it is too late for a fallback."""
        self.waiting.discard(node)

    def on_slow(self, node: str) -> str | None:
        """Note that `node` takes too long.  Return the fallback to ask in its place, if there is one."""
        return self._give_up(node)  # it stays in `waiting`, because a late reply is still a vote

    def _give_up(self, node: str) -> str | None:
        """Stop relying on `node`, and return the next fallback, if it needs one and one is left."""
        if node in self.given_up:  # it has had its fallback
            return None
        self.given_up.add(node)
        if not self.unused_fallbacks:
            return None
        fallback = self.unused_fallbacks[0]
        self.unused_fallbacks = self.unused_fallbacks[1:]
        self.waiting.add(fallback)
        return fallback

    # What that means for the request

    def verdict(self) -> Verdict:
        """Return whether the quorum is met, may still be met, or has failed."""
        if self.is_met(self.votes()):
            return MET
        if self.waiting:  # even a slow node may give the missing vote, until the request times out
            return UNDECIDED
        return FAILED

    def is_met(self, votes: Votes) -> bool:
        """Return whether `votes` are a quorum."""
        all_votes, owner_votes = votes
        return all_votes >= self.votes_needed and owner_votes >= self.owner_votes_needed

    def votes(self) -> Votes:
        """Return the votes so far.  Every reply counts; read_tally.py makes exceptions for nodes that lack the key."""
        return self.count(self.replied)

    def count(self, voters: set[str]) -> Votes:
        """Return the votes that the nodes `voters` give."""
        all_votes = len(voters)
        owner_votes = len(voters.intersection(self.preference.owners))
        return all_votes, owner_votes

    def awaits_working_node(self) -> bool:
        """Return whether we wait for a node that is not slow.  Once the quorum is met, only those are worth the wait."""
        only_slow_ones_are_left = self.waiting <= self.given_up
        return not only_slow_ones_are_left
