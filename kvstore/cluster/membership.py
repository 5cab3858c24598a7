"""Gossip's membership list, as in SWIM: who is believed to be up, and where it listens.  It has no clock and sends nothing.

    alive ── no reply, direct or through others ──▶ suspect ── not refuted in time ─▶ dead
      ▲─────────────── the member hears of it, and raises its incarnation ──────────────┘

The *incarnation* of a member is a counter that only the member itself raises.  A rumour with a higher incarnation wins; at
the same incarnation the worse state wins.  So only a member itself can refute the rumour that it has failed.

Time is counted in rounds of gossip, so a node that was frozen does not declare the others dead when it wakes.

Source: Das, Gupta and Motivala, "SWIM" (2002), §4.2 and §4.3.  Next: gossip.py sends the pings.
"""

import logging
from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import NamedTuple

logger = logging.getLogger("kvstore")

ALIVE = 0
SUSPECT = 1
DEAD = 2
STATUS_NAMES = ("alive", "suspect", "dead")
HELPERS = 3
"""How many members are asked to ping one that has not answered.  SWIM calls it k."""

Address = tuple[str, int]


def address_text(address: Address) -> str:
    """Return an address as `host:port`."""
    host, port = address
    return f"{host}:{port}"


class Rumour(NamedTuple):
    """The state of one member.  Rumours compare as tuples, first by incarnation and then by status, and the greater wins."""

    incarnation: int
    status: int
    address: Address


class Membership:
    """One node's belief about all members.

    table               the winning rumour about each member, including this node
    suspicion_rounds    how many rounds a suspect has to refute the suspicion
    on_change           gets a member's name, the old rumour or None, and the new one
    """

    def __init__(
        self, name: str, random: Random, suspicion_rounds: int, on_change: Callable[[str, Rumour | None, Rumour], None]
    ) -> None:
        self._name = name
        self._random = random
        self._suspicion_rounds = suspicion_rounds
        self._on_change = on_change
        self.table = {name: Rumour(incarnation=1, status=ALIVE, address=("", 0))}  # `listen_at` sets the address
        self._round = 0
        self._suspected_in: dict[str, int] = {}  # for each suspect, the round in which the suspicion began
        self._to_probe: list[str] = []  # the members that have not had their turn in this pass

    def listen_at(self, address: Address) -> None:
        """Set the address that the other members are told."""
        self.table[self._name] = self.table[self._name]._replace(address=address)

    def is_up(self, name: str) -> bool:
        """Return whether a member is alive or only suspected."""
        return name in self.table and self.table[name].status != DEAD

    def hear(self, rumours: Mapping[str, tuple[int, int, Address]], members: Sequence[str]) -> None:
        """Take the rumours about `members` that win over ours, and refute those about this node."""
        for name, rumour in rumours.items():
            if name not in members:
                continue
            known = self.table.get(name)
            if known is not None and rumour <= known:
                continue

            heard = Rumour(*rumour)
            status = STATUS_NAMES[heard.status]
            if name == self._name:
                # With a higher incarnation, this node's own entry wins over the rumour wherever gossip carries it.
                incarnation = heard.incarnation + 1
                self.table[name] = self.table[name]._replace(incarnation=incarnation)
                if heard.status != ALIVE:
                    sentence = "%s refutes the rumour that it is %s (incarnation %d)"
                    logger.info(sentence, name, status, incarnation, extra={"event": "refuted"})
            else:
                logger.debug("%s hears that %s is %s in incarnation %d", self._name, name, status, heard.incarnation)
                self._update_member(name, heard)

    def keep_only(self, members: Sequence[str]) -> None:
        """Forget the nodes that are no longer in the ring."""
        gone = [name for name in self.table if name not in members and name != self._name]
        for name in gone:
            del self.table[name]
            self._suspected_in.pop(name, None)
        self._to_probe.clear()

    def next_round(self) -> str | None:
        """Declare overdue suspects dead, and return the member to ping now.  Each has its turn, the dead too."""
        self._round += 1
        for name, since in list(self._suspected_in.items()):
            if self._round - since > self._suspicion_rounds:
                sentence = "%s declares %s dead: the suspicion was not refuted"
                logger.info(sentence, self._name, name, extra={"event": "down"})
                self._update_member(name, self.table[name]._replace(status=DEAD))

        # A pass visits all members in a random order.  Unlike a random choice in each round, it cannot overlook one.
        if not self._to_probe:
            self._to_probe = [name for name in self.table if name != self._name]
            self._random.shuffle(self._to_probe)
        return self._to_probe.pop() if self._to_probe else None

    def helpers_for(self, target: str) -> list[str]:
        """Return the members that are to ping `target` for this node."""
        others = [name for name in self.table if name not in (self._name, target) and self.is_up(name)]
        return self._random.sample(others, min(HELPERS, len(others)))

    def suspect(self, name: str, incarnation: int) -> bool:
        """Suspect a member if it still counts as alive in the `incarnation` that was probed.  Return whether it did."""
        known = self.table.get(name)
        if known is None or known.incarnation != incarnation or known.status != ALIVE:
            return False
        self._update_member(name, known._replace(status=SUSPECT))
        return True

    def _update_member(self, name: str, rumour: Rumour) -> None:
        """Store a member's new state, start or end its time as a suspect, and report the change."""
        before = self.table.get(name)
        self.table[name] = rumour
        if rumour.status == SUSPECT:
            self._suspected_in[name] = self._round
        else:
            self._suspected_in.pop(name, None)
        self._on_change(name, before, rumour)
