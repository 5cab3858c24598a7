"""The lines between the checker and a node, as values.  ../raft.md describes them for the learner.

Two values are equal if the fields that the checker understands are equal.  A learner's own fields only pass through.
"""

import json
from dataclasses import dataclass, field, replace
from typing import Literal, NamedTuple

from .rules import Rule, Violation

Json = dict[str, object]

ANSWER_FIELDS = ("send", "save", "applied", "replies", "reset_timer")
TYPE_NAMES = {int: "a whole number from 0", bool: "true or false", str: "a string", list: "a list", dict: "an object"}
REPLY_TO = {
    "request_vote": "request_vote_reply",
    "append_entries": "append_entries_reply",
    "install_snapshot": "append_entries_reply",
}
POSITION_FIELDS = {  # each of these messages names one entry, by NAME_index and NAME_term
    "request_vote": "last_log",
    "append_entries": "prev_log",
    "install_snapshot": "last_included",
}


class Entry(NamedTuple):
    term: int
    request_id: int | None  # None in a no-op


class Position(NamedTuple):
    """Names an entry.  Of two logs, the one that ends at the greater position is more up to date."""

    term: int
    log_index: int

    def __str__(self) -> str:
        return f"index {self.log_index} of term {self.term}"


BEFORE_THE_LOG = Position(0, 0)


@dataclass(slots=True)
class Message:
    kind: str
    source: int
    target: int
    term: int
    fields: Json = field(compare=False)  # as the node has written them
    position: Position = BEFORE_THE_LOG
    entries: list[Entry] = field(default_factory=list)
    leader_commit: int = 0
    is_yes: bool = False  # `vote_granted` or `success`
    match_index: int = 0
    sent_at: int = field(default=0, compare=False)  # the position of that step in its run
    original: Message | None = field(default=None, compare=False)  # if the checker has shortened it

    def shortened(self, count: int) -> Message:
        """Return the message that a leader with a batch size of `count` would have sent."""
        if count >= len(self.entries):
            return self
        fields = self.fields | {"entries": list_in(self.fields, "entries")[:count]}
        return replace(self, entries=self.entries[:count], fields=fields, original=self)


@dataclass(frozen=True)
class Read:
    id: int
    key: str


@dataclass(frozen=True)
class Write:
    id: int
    client: str
    number: int
    key: str
    value: str


Request = Read | Write
Event = Literal["start", "election_timeout", "heartbeat_timeout", "compact"] | Message | Request


class Reply(NamedTuple):
    id: int
    is_error: bool
    result: object


@dataclass(slots=True)
class Answer:
    send: list[Message] = field(default_factory=list)
    applied: list[int] = field(default_factory=list)
    replies: list[Reply] = field(default_factory=list)
    reset_timer: bool = False
    save: Json = field(default_factory=dict, compare=False)
    log: list[Entry] | None = None  # these two are None unless they are in `save`
    snapshot: Position | None = None


def fields_of(event: Event) -> Json:
    """Return the object that a node gets for an event.  The caller adds the fields of `start`."""
    match event:
        case Message():
            return event.fields
        case Read():
            return {"type": "read", **vars(event)}
        case Write():
            return {"type": "write", **vars(event)}
    return {"type": event}


def parse_answer(line: str) -> Answer:
    """Return what a line of stdout means.  Raises Violation, as the other functions here do."""
    try:
        fields = json.loads(line)
    except ValueError, RecursionError:
        fields = None
    if not isinstance(fields, dict):
        raise Violation(Rule.FORMAT, "This line of stdout is no JSON object. Print your logs to stderr.")
    for name in fields:
        if name not in ANSWER_FIELDS:
            known = ", ".join(ANSWER_FIELDS)
            raise Violation(Rule.FORMAT, f'"{name}" is none of {known}. If this line is a log, print it to stderr.')

    answer = Answer()

    # The order of a map differs between runs in some languages, so it must not matter here.
    answer.send = sorted(map(parse_message, list_in(fields, "send")), key=lambda message: message.target)
    answer.replies = sorted(map(parse_reply, list_in(fields, "replies")), key=lambda reply: reply.id)
    answer.applied = [checked(index, int, 'Each item of "applied"') for index in list_in(fields, "applied")]
    answer.reset_timer = checked(fields.get("reset_timer") or False, bool, '"reset_timer"')
    answer.save = checked(fields.get("save") or {}, dict, '"save"')
    if "log" in answer.save:
        answer.log = list(map(parse_entry, list_in(answer.save, "log")))
    if "snapshot" in answer.save:
        snapshot = checked(answer.save["snapshot"] or {}, dict, '"snapshot"')
        answer.snapshot = position_in(snapshot, "last_included") if snapshot else BEFORE_THE_LOG
    return answer


def parse_message(value: object) -> Message:
    fields = checked(value, dict, "A message")
    kind = get(fields, "type", str)
    message = Message(kind, get(fields, "from", int), get(fields, "to", int), get(fields, "term", int), fields)
    if kind in POSITION_FIELDS:
        message.position = position_in(fields, POSITION_FIELDS[kind])
    elif kind == "request_vote_reply":
        message.is_yes = get(fields, "vote_granted", bool)
    elif kind == "append_entries_reply":
        message.is_yes = get(fields, "success", bool)
        if message.is_yes:
            message.match_index = get(fields, "match_index", int)
    else:
        known = ", ".join(sorted({*REPLY_TO, *REPLY_TO.values()}))
        raise Violation(Rule.FORMAT, f'The type "{kind}" is none of {known}.')
    if kind == "append_entries":
        message.entries = list(map(parse_entry, list_in(fields, "entries")))
        message.leader_commit = get(fields, "leader_commit", int)
    return message


def parse_entry(value: object) -> Entry:
    fields = checked(value, dict, "An entry")
    term = get(fields, "term", int)
    if fields.get("command") is None:
        return Entry(term, None)
    return Entry(term, get(get(fields, "command", dict), "id", int))


def parse_reply(value: object) -> Reply:
    fields = checked(value, dict, "A reply")
    return Reply(get(fields, "id", int), bool(fields.get("error")), fields.get("result"))


def position_in(fields: Json, prefix: str) -> Position:
    return Position(get(fields, f"{prefix}_term", int), get(fields, f"{prefix}_index", int))


def list_in(fields: Json, name: str) -> list[object]:
    """Return a list.  An empty one may be left out, or be null as in Go."""
    return [] if fields.get(name) is None else get(fields, name, list)


def get[Value](fields: Json, name: str, kind: type[Value]) -> Value:
    """Return a field that must be there, and must have a certain type."""
    if name not in fields:
        raise Violation(Rule.FORMAT, f'"{name}" is missing in {json.dumps(fields)}.')
    return checked(fields[name], kind, f'"{name}"')


def checked[Value](value: object, kind: type[Value], what: str) -> Value:
    is_negative = isinstance(value, int) and value < 0
    if type(value) is kind and not is_negative:
        return value
    raise Violation(Rule.FORMAT, f"{what} must be {TYPE_NAMES[kind]}, and not {json.dumps(value)}.")
