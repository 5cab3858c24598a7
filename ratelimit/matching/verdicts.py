"""A verdict: the decisions of all policies about one request, and which of them is the strictest."""

from collections.abc import Sequence
from typing import NamedTuple

from ..decision import Decision
from ..stores.failing import Blind
from .policies import Policy


class Verdict(NamedTuple):
    """What all rules say together.

    policy      the strictest policy: the denying one with the longest wait, or else the one with the least left
    parts       every policy that was asked, and its decision; in the order of the rules
    shadows     such pairs for shadow rules, which are asked only about admitted requests
    """

    allowed: bool
    policy: Policy | None = None
    decision: Decision | None = None
    parts: Sequence[tuple[Policy, Decision]] = ()
    shadows: Sequence[tuple[Policy, Decision]] = ()

    @property
    def blind(self) -> bool:
        """Whether the store did not answer, and the policy has failed open or closed."""
        return isinstance(self.decision, Blind)

    @property
    def violated(self) -> list[str]:
        """Names of the policies that denied."""
        return [policy.name for policy, decision in self.parts if not decision.allowed]

    @property
    def delay_ms(self) -> int:
        """How long the admitted request waits for its turn in the slowest queue."""
        longest = 0
        for _, decision in self.parts:
            if decision.delay_ms > longest:
                longest = decision.delay_ms
        return longest if self.allowed else 0


PASS = Verdict(True)
"""The verdict when no rule applies to a request."""


def strictness(decision: Decision) -> tuple[bool, int, int]:
    """Return a sort key that puts the strictest decision first: the longest wait, or else the least that is left."""
    if decision.allowed:
        return True, decision.remaining, -decision.reset_ms
    return False, -decision.retry_after_ms, 0
