"""The history of the clients' calls, and a linearizability checker for it.

A client calls at one moment and has its reply at a later one; in between, at one single point, its call must have
taken effect.  When such points can be found for all calls of a history, it is *linearizable*: as if there were one copy
of the data and one call at a time.  A call without a reply (the connection broke) may have taken effect at any later
time, or never.

    A  |--set 1--|          |--get → 1--|
    B       |----set 2----|                 explained by: set 2, set 1, get → 1

The search picks a call that may come next: one that began before any remaining call had ended.  It applies the call to
the model and goes on.  If no call gets the reply that its client saw, it backtracks.  It remembers
each set of applied calls with the resulting state, so it explores nothing twice.  It is still exponential, so keys are
searched one by one.  After `step_limit` steps the verdict is UNKNOWN, which is not OK.

Sources: Herlihy and Wing, "Linearizability" (TOPLAS 1990); Wing and Gong (1993); Lowe, "Testing for linearizability"
(2017), for the linked list with lifted entries; Porcupine (Go) and Knossos (Clojure) do the same.
"""

from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, field
from enum import Enum
from typing import Any

State = Hashable
Operation = tuple[Any, ...]
Apply = Callable[[State, Operation], tuple[State, Any]]
"""A model.  It takes a state and a call, and returns the next state and the reply.  States must be hashable."""

STEP_LIMIT = 1_000_000


class Verdict(Enum):
    OK = "ok"
    VIOLATION = "violation"
    UNKNOWN = "unknown"  # the step limit was reached


@dataclass(eq=False)
class Call:
    """One call of one client.  `invoked` and `completed` are event numbers; `completed` is None if no reply came."""

    client: str
    key: Hashable
    operation: Operation
    invoked: int
    completed: int | None = None
    result: Any = None

    def __str__(self) -> str:
        span = f"[{self.invoked}, {'?' if self.completed is None else self.completed}]"
        outcome = "?" if self.completed is None else repr(self.result)
        return f"{self.client} {span} {self.key!r}: {' '.join(map(repr, self.operation))} → {outcome}"


@dataclass
class History:
    """All calls of one run.  Time is the order in which `invoke` and `complete` were called."""

    calls: list[Call] = field(default_factory=list)
    _events: int = 0

    def invoke(self, client: str, key: Hashable, operation: Operation) -> Call:
        """Record that a call begins.  Its outcome is unknown until `complete` or `refuse` is called."""
        call = Call(client, key, operation, self._next())
        self.calls.append(call)
        return call

    def complete(self, call: Call, result: Any) -> None:
        """Record the reply to `call`."""
        call.result = result
        call.completed = self._next()

    def refuse(self, call: Call) -> None:
        """Remove a call that certainly had no effect."""
        self.calls.remove(call)

    def by_key(self) -> dict[Hashable, list[Call]]:
        keys: dict[Hashable, list[Call]] = {}
        for call in self.calls:
            keys.setdefault(call.key, []).append(call)
        return keys

    def _next(self) -> int:
        self._events += 1
        return self._events


class NotLinearizable(AssertionError):
    """No order of the calls explains the replies; the text shows the calls of the key."""


def check(history: History, apply: Apply, initial: State = None, step_limit: int = STEP_LIMIT) -> Verdict:
    """Return the worst verdict over all keys: VIOLATION before UNKNOWN before OK.

    step_limit  for each key
    """
    verdicts = {linearizable(calls, apply, initial, step_limit) for calls in history.by_key().values()}
    return next((bad for bad in (Verdict.VIOLATION, Verdict.UNKNOWN) if bad in verdicts), Verdict.OK)


def verify(history: History, apply: Apply, initial: State = None, step_limit: int = STEP_LIMIT) -> list[Hashable]:
    """Return the keys that reached the step limit.  Raises NotLinearizable for the first key that no order explains."""
    undecided = []
    for key, calls in history.by_key().items():
        verdict = linearizable(calls, apply, initial, step_limit)
        if verdict is Verdict.VIOLATION:
            raise NotLinearizable(f"no order explains key {key!r}:\n" + "\n".join(map(str, calls)))
        if verdict is Verdict.UNKNOWN:
            undecided.append(key)
    return undecided


class _Entry:
    """A call's beginning or end, in a doubly linked list by time."""

    __slots__ = ("after", "before", "call", "end", "number")

    def __init__(self, call: Call, number: int, end: _Entry | None) -> None:
        self.call = call
        self.number = number
        self.end = end  # a beginning points to its end, if it has one
        self.before: _Entry | None = None
        self.after: _Entry | None = None


def linearizable(calls: Iterable[Call], apply: Apply, initial: State, step_limit: int = STEP_LIMIT) -> Verdict:
    """Decide whether one order explains `calls`, which all act on one object that began as `initial`."""
    head, unfinished = _linked(list(calls))
    state = initial
    done = 0
    steps = 0
    taken: list[tuple[_Entry, State]] = []  # the order so far, each with the state before it
    seen = {(done, state)}
    entry = head.after
    while unfinished:
        steps += 1
        if steps > step_limit:
            return Verdict.UNKNOWN
        if entry is not None and _begins(entry):
            # A beginning: try this call as the next one.  `done` and `mark` have one bit for each applied call.
            after, result = apply(state, entry.call.operation)
            mark = done | (1 << entry.number)
            explained = entry.end is None or result == entry.call.result
            if explained and (mark, after) not in seen:
                seen.add((mark, after))
                taken.append((entry, state))
                state = after
                done = mark
                if entry.end is not None:  # a call without a reply may have happened, but need not be explained
                    unfinished -= 1
                _lift(entry)
                entry = head.after
            else:
                entry = entry.after
            continue
        # An end: its call had to come before all that follows.  Backtrack, and try the next choice.
        if not taken:
            return Verdict.VIOLATION
        entry, state = taken.pop()
        done &= ~(1 << entry.number)
        if entry.end is not None:
            unfinished += 1
        _unlift(entry)
        entry = entry.after
    return Verdict.OK


def _linked(calls: list[Call]) -> tuple[_Entry, int]:
    """Link the beginnings and ends of `calls` by time.  Return the head, and how many calls must be explained."""
    entries: list[tuple[int, _Entry]] = []
    unfinished = 0
    for number, call in enumerate(calls):
        end = None
        if call.completed is not None:
            end = _Entry(call, number, None)
            end.end = end  # marks an end; see _begins
            entries.append((call.completed, end))
            unfinished += 1
        entries.append((call.invoked, _Entry(call, number, end)))
    entries.sort(key=lambda entry: entry[0])
    head = last = _Entry(Call("", None, (), 0), -1, None)
    for _, entry in entries:
        last.after = entry
        entry.before = last
        last = entry
    return head, unfinished


def _begins(entry: _Entry) -> bool:
    return entry.end is not entry


def _lift(entry: _Entry) -> None:
    """Take a call's beginning and end out of the list.  Both keep their own links, so that `_unlift` can undo this."""
    for lifted in (entry, entry.end):
        if lifted is not None:
            if lifted.before is not None:
                lifted.before.after = lifted.after
            if lifted.after is not None:
                lifted.after.before = lifted.before


def _unlift(entry: _Entry) -> None:
    """Put a call's beginning and end back where they were."""
    for lifted in (entry.end, entry):
        if lifted is not None:
            if lifted.before is not None:
                lifted.before.after = lifted
            if lifted.after is not None:
                lifted.after.before = lifted


# A model


def register(state: State, operation: Operation) -> tuple[State, Any]:
    """Model a register: ("write", value) → None, ("read",) → value, ("compare_and_set", old, new) → bool."""
    match operation:
        case ("write", value):
            return value, None
        case ("read",):
            return state, state
        case ("compare_and_set", old, new):
            return (new, True) if state == old else (state, False)
    raise ValueError(f"a register has no {operation!r}")
