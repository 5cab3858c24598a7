"""What all scenarios and drills share: the error for a broken promise, and the base of their reports."""

from collections.abc import Sequence
from typing import Self


class Violated(AssertionError):
    """A promise was broken; the text names it."""


class Report:
    """What happened in one run.  Each scenario adds its own numbers, as the fields of a dataclass.

    violations  the promises that were broken; it stays empty in a scenario that raises Violated at the first one
    """

    violations: Sequence[str] = ()

    def verify(self) -> Self:
        """Return the report itself.  Raises Violated if a promise was broken."""
        if self.violations:
            raise Violated("\n".join(self.violations))
        return self
