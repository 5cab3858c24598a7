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


def is_new_owner(preference: Preference, node: str) -> bool:
    """Return whether the key is moving to `node`."""
    return node in preference.holders and node not in preference.owners


def count_joint_votes(preference: Preference, voters: set[str], given_up: set[str]) -> tuple[int, int]:
    """Return the number of all votes that the nodes `voters` give, and how many of them count as those of owners."""
    fallbacks = voters.difference(preference.holders)
    all_votes = len(fallbacks)
    owner_votes = 0
    for owner in voters.intersection(preference.owners):
        missing_successors = {new for old, new in preference.successors if old == owner and new not in voters}
        if not missing_successors:
            owner_votes += 1
        if missing_successors <= given_up:
            all_votes += 1
    return all_votes, owner_votes
