"""The parts of a rules file: a rule, its policies, and its routes.  Next: rules.py applies them to a request."""

from dataclasses import dataclass

from ..limit import Limit
from ..responses.headers import limit_prefix, policy_item
from ..stores.failing import OnFailure
from ..stores.memory import MemoryStore, Table
from .allow_list import AllowList
from .callers import WhoIsCounted
from .paths import Where


class Policy:
    """One limit of a rule under the name that clients see."""

    __slots__ = ("_store", "_table", "item", "limit", "name", "prefix", "rule")

    def __init__(self, name: str, limit: Limit, rule: Rule) -> None:
        """Prepare the policy's header items.  Raises ValueError if a header field cannot carry the name."""
        self.name = name
        self.limit = limit
        self.rule = rule
        self.item = policy_item(name, limit)
        self.prefix = limit_prefix(name)
        self._store: MemoryStore | None = None
        self._table: Table

    def table(self, store: MemoryStore) -> Table:
        """Return this limit's table in `store`.  It is cached, which saves a lookup for every request."""
        if store is not self._store:
            self._table = store.table(self.limit)
            self._store = store
        return self._table

    def __repr__(self) -> str:
        return f"Policy({self.name!r}, {self.limit})"


@dataclass(frozen=True)
class Route:
    """An exception within a rule, for some paths or methods.  The first route that matches counts.

    policies    replace the rule's policies and are counted separately; if empty, the rule's own apply
    cost        replaces the rule's cost;  exempt: the rule does not apply here
    """

    where: Where
    name: str
    policies: tuple[Policy, ...] = ()
    cost: int | None = None
    exempt: bool = False


@dataclass(eq=False)
class Rule:
    """One rule as it was read.  `policies` are in the order they were written."""

    name: str
    who: WhoIsCounted
    where: Where
    cost: int = 1
    shadow: bool = False
    on_failure: OnFailure | None = None  # None follows the store's guard
    allow: AllowList | None = None
    policies: tuple[Policy, ...] = ()
    routes: tuple[Route, ...] = ()
