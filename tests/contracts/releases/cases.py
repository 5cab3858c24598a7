"""The classes with which releases/NAME.py says how a server runs beside the last release.  It declares these names:

HISTORIES      {name: History}, or an `Exempt` if the server's nodes neither talk nor share a store
GUARDS         [Guard] for the kinds (tests/released/kinds/NAME.py) in which this tree differs from it; may be absent
PLANTED_BUGS   {name: Misread}, at least one if there are histories

A pattern is one of `fnmatch`.  It is matched with "KIND" and with "KIND: DETAIL".
"""

from dataclasses import dataclass, field, replace


@dataclass(frozen=True)
class History:
    """Real nodes of a release and of this tree get every kind of replicated change, with either as the leader.

    run        gets the old `Source` (tests/released/sources.py), the new one, and an empty folder.  It makes each node
               with `source.child`, and asserts that all nodes agree and have all that was acknowledged.  It returns the
               kinds that it has seen in the nodes' logs or on their links.  The contract kills the children afterwards
    covers     patterns for the kinds that `run` must have seen, if both the release and this tree have them
    left_out   {pattern: reason} for the kinds among them that the history cannot cause
    """

    run: object
    covers: tuple = ()
    left_out: dict = field(default_factory=dict)


def both_ways(what, history):
    """Return two histories by name.  In the second, the old and the new nodes have swapped their roles."""
    swapped = replace(history, run=lambda old, new, folder: history.run(new, old, folder))
    return {what.format("old"): history, what.format("new"): swapped}


@dataclass(frozen=True)
class Guard:
    """The version check that keeps some kinds away from the nodes that do not know them.

    kinds      patterns for the kinds and details
    check      the function of the source that makes the check
    """

    kinds: tuple
    check: object


@dataclass(frozen=True)
class Misread:
    """A planted bug, with which this tree writes what a release misreads.

    history   the name of the history that must fail
    changes   the `Change`s (chaos/planted.py) of the new nodes' source
    verdict   a regular expression for the AssertionError
    """

    history: str
    changes: tuple
    verdict: str
