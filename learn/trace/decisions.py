"""Finds the turns in which something new is decided, and the call and the line that decide it.

The book says which functions matter: those that a chapter links.  A turn is *new* if one of them takes a branch that it has
not taken before, on any node.  story.py gives such a turn an open row, and the page opens that row at its deciding call.
"""

import linecache
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from .book import EXPLAINED
from .decode.reader import Decoded
from .record.calls import ROOT
from .record.records import Call
from .recording import Recording, Step, walk

YES = "→ True"
NO = "→ False"
DENIED = "allowed=False"  # in the answer of a rate limiter

# fmt: off
DECIDING = {
    # Redis
    "Database._has_expired":      "self.expire(key)",
    "ExpiryCycle._expire_sample": "database.expire(key)",
    "Eviction._worst_victim":     "",
    "ForkSnapshotter.begin":      "os.fork",
    "_pieces":                    "string(key",
    "promotion_rank":             "",
    "may_vote":                   "",
    # The limiter and the balancer
    "take_token":                 "",
    "TokenBucket.take":           "if credit_left >= 0",
    "LeakingBucket.take":         "if new_level <= full",
    "GCRA.take":                  "if left >= 0",
    "FixedWindow.take":           "",
    "SlidingWindowLog.take":      "if cost <= remaining",
    "SlidingWindowCounter.take":  "if left >= 0",
    "begin":                      "return",
    "least_busy":                 "min(loads)",
    "RoundRobin.choose":          "",
    "WeightedRoundRobin.choose":  "",
    "TwoChoices.choose":          "",
    "IpHash.choose":              "",
    "Pool.choose":                "",
    # The store
    "write":                      "covers(",
    "surviving":                  "return",
    "Tally.is_met":               "return",
    "AntiEntropy.exchange":       "ours.get(branch) == theirs.get(branch)",
    "Membership.next_round":      "status=DEAD",
    "Gossip._probe":              "(target, helpers)",
    "Tombstones.round":           "REAP",
    # RabbitMQ
    "Queue.drop_expired":         "drop_head(",
    "gives_up":                   "return",
    "Queue.drop":                 "",
    "end_subscriptions":          "queue.requeue(",
    "fits":                       "return",
    "FanoutMatcher.match":        "return",
    "DirectMatcher.match":        "return",
    "Routing.route":              "",
    "Queue.deliver_ready":        "consumer is None",
    # Kafka
    "is_lagging":                 YES,
    "Partition.shrink_isr":       "self._propose(",
    "Partition._expand":          "self._propose(",
    "elect":                      "",
    "Membership._expire_member":  "",
    "Membership._begin_generation": "generation += 1",
    "Membership.rebalance":       "",
    "Membership.heartbeat":       "",
    "Membership.sync":            "",
    "join_as_new":                "",
    "Offsets.commit":             "",
    "Offsets._fetched":           "",
    "must_wait":                  "return",
    "Quorum.apply":               "",
    "high_watermark":             "return",
    # Raft
    "grants_vote":                "",
    "run_for_election":           "",
    "win_if_majority":            "",
    "commit_index":               "",
}
"""Functions of the book, each with words of its deciding line, or its deciding answer.  In a turn, the earliest row wins.

A call that does not reach that line decides nothing.  So a periodic check stays folded until it finds something.
"""
# fmt: on
FINDINGS = {"AntiEntropy.exchange": "is_empty_on_one_node ="}
"""Periodic checks that always run their deciding line, each with words of a line that runs only if it finds something."""
RANKS = {name: rank for rank, name in enumerate(DECIDING)}

HANDLERS = re.compile(r"(miniredis/commands|minirabbit/handlers|minikafka/handlers)/(?!access|table|written)")
"""The files whose functions carry out one kind of request."""
DECIDING_IN_HANDLERS = {
    ("miniredis/commands/strings.py", "set_"): ("db.store(", "_put(", "_holds(", 'b"NX" and exists'),
}
"""Handlers, each with words of the lines that may decide: those that store, and then those that refuse to."""
ON_EVERY_PATH = {
    "RequestReader._read_array", "Server._end_turn", "FilePersistence.gating", "ExpiryCycle._walk", "nodes_after",
    "_preference", "partition_for", "Partition.advance_high_watermark",
}  # fmt: skip
"""Functions of the book that routine work passes through.  They make no turn new."""
ALWAYS_NEW = {"Queue.drop", "TcpClient.opened"}
"""Functions of the book that decide about another message or client each time, and may send and write nothing."""


class Branch(NamedTuple):
    """A line that a function has run, or its answer.  A function of one line decides by its answer alone."""

    file: str
    function: str
    line_or_answer: int | str


class Handler(NamedTuple):
    call: Call
    words: set[str | bytes]  # in its arguments, and in those of the calls below it


class Decisions:
    """The new turns of a recording.  A turn is known by its first step.  `failed` has those that send a client an error."""

    def __init__(self, recording: Recording, failed: set[Step]) -> None:
        self._failed = failed
        self._handlers: dict[Step, list[Handler]] = {}  # these two are kept, because many rows may show one long turn
        self._of_whole_turn: dict[Step, Call | None] = {}
        self.new_branches: dict[Step, set[Branch]] = {}
        self.first_times: set[Step] = set()  # the new turns, without those that only ALWAYS_NEW makes new
        self._idle: set[Branch] = set()
        seen: set[Branch] = set()
        for step in recording.steps:
            branches = _branches_of(filter(_decides, step.skim(_is_in_book)))
            new = {branch for branch in branches if branch not in seen or branch.function in ALWAYS_NEW}
            if step.time < recording.began:
                self._idle |= branches
            elif new and step.time <= recording.ended:
                self.new_branches.setdefault(step.turn[0], set()).update(new)
                if not branches <= seen:
                    self.first_times.add(step.turn[0])
            seen |= branches

    def deciding_call(self, turn: list[Step], request: Decoded | None = None) -> Call | None:
        """Return the call of a turn that a reader should see first, or None if nothing decides and no handler runs.

        One turn may serve several requests.  `request` is the one that the reader asks about.
        """
        first = turn[0]
        if first not in self._handlers:
            calls = [call for step in turn for call in step.calls]
            self._handlers[first] = [Handler(call, _words_given_to(call)) for call in _outermost_handlers(calls)]
            self._of_whole_turn[first] = self._choose(first, calls)
        handlers = self._handlers[first]
        if request is None or len(handlers) < 2:
            return self._of_whole_turn[first]
        own = _handler_of(request, handlers)
        if own:
            return self._choose(first, [own.call])
        is_redis_command = isinstance(request.title, bytes)
        if is_redis_command and first not in self._failed:  # it was only queued, and the handlers serve its neighbours
            return None
        return self._of_whole_turn[first]

    def _choose(self, turn: Step, calls: list[Call | int]) -> Call | None:
        """Return the origin of an error, or else a call that DECIDING lists, or else a handler, or else one of the book."""
        origin = _origin_of_exception(calls) if turn in self._failed else None
        if origin:
            return origin
        of_book = [call for call in walk(calls) if _decides(call) and not _branches_of([call]) <= self._idle]
        new_branches = self.new_branches.get(turn, set())

        def is_new(call: Call) -> bool:
            return not _branches_of([call]).isdisjoint(new_branches)

        listed = [call for call in of_book if call.name in DECIDING]
        if listed:
            candidates = list(filter(_denies, listed)) or listed  # of several rules, the one that denies has decided
            return max(candidates, key=lambda call: (-RANKS[call.name], _answer_of(call) == YES, is_new(call)))
        handlers = list(_outermost_handlers(calls))
        return max(handlers or of_book, key=lambda call: (is_new(call), len(call.lines)), default=None)


def deciding_line(call: Call) -> int | None:
    """Return the line of a call that DECIDING names, if that has run.  For a handler, return the first one that has."""
    for words_in_handler in DECIDING_IN_HANDLERS.get((call.file, call.name), ()):
        if line := _line_with(words_in_handler, call):
            return line
    words = DECIDING.get(call.name) if _is_in_book(call.file, call.name) else None
    if not words:
        return None
    if words == YES:
        return max(call.lines, default=None) if _answer_of(call) == YES else None
    return _line_with(words, call)


def _line_with(words: str, call: Call) -> int | None:
    """Return the first line that a call has run and that has these words."""
    return next((line for line in call.lines if words in linecache.getline(f"{ROOT}/{call.file}", line)), None)


def course_of(step: Step) -> frozenset[object]:
    """Return what a step has in common with its repetitions: the branches that decide, and their objects."""
    calls = [*filter(_decides, step.skim(_is_in_book)), *step.skim(lambda file, _: HANDLERS.match(file))]
    objects = {tuple(call.arguments.get("self", ())) for call in calls}
    without_result = {call.name for call in calls if not call.outcome}  # such as a GET that misses
    return frozenset(_branches_of(calls) | objects | without_result)


def _is_in_book(file: str, function: str) -> bool:
    return (file, function) in EXPLAINED


def _decides(call: Call) -> bool:
    """Return whether a call is of a function of the book, and has reached its deciding line if it has one."""
    if not _is_in_book(call.file, call.name) or call.name in ON_EVERY_PATH:
        return False
    if call.name in FINDINGS:
        return _line_with(FINDINGS[call.name], call) is not None
    return not DECIDING.get(call.name) or deciding_line(call) is not None


def _answer_of(call: Call) -> str:
    """Return YES or NO, or "" if the call has returned anything else."""
    outcome = "".join(map(str, call.outcome))
    return outcome if outcome in (YES, NO) else ""


def _denies(call: Call) -> bool:
    return DENIED in "".join(piece for piece in call.outcome if isinstance(piece, str))


def _branches_of(calls: Iterable[Call]) -> set[Branch]:
    branches: set[Branch] = set()
    for call in calls:
        branches.update(Branch(call.file, call.name, line) for line in call.lines)
        branches.add(Branch(call.file, call.name, _answer_of(call)))
    return branches


def _origin_of_exception(children: list[Call | int]) -> Call | None:
    """Return the innermost call that has raised the first exception of a tree."""
    for call in walk(children):
        if "".join(map(str, call.outcome)).startswith("raises "):
            return _origin_of_exception(call.children) or call
    return None


def _outermost_handlers(children: list[Call | int]) -> Iterator[Call]:
    for child in children:
        if isinstance(child, Call):
            yield from [child] if HANDLERS.match(child.file) else _outermost_handlers(child.children)


def _words_given_to(handler: Call) -> set[str | bytes]:
    return {piece for call in walk([handler]) for value in call.arguments.values() for piece in value}


def _handler_of(request: Decoded, handlers: list[Handler]) -> Handler | None:
    """Return the handler that is named after a request.  Of several or none, take that which was given most of its words."""
    title = request.title.decode("latin-1") if isinstance(request.title, bytes) else request.title
    _amqp_class, _, name = title.lower().removesuffix("-ok").rpartition(".")
    words = {piece for piece in request.detail if isinstance(piece, bytes)}

    def words_given(handler: Handler) -> int:
        return len(words & handler.words)

    namesakes = [handler for handler in handlers if handler.call.name.replace("_", "") == name]
    return max(namesakes or filter(words_given, handlers), key=words_given, default=None)
