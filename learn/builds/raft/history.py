"""What the clients have asked and were told, checked against a state machine that applies the committed entries."""

import json
from collections import Counter, defaultdict
from typing import NamedTuple

from .protocol import Answer, Entry, Read, Reply, Request, Write
from .rules import Rule, Violation


class Pending(NamedTuple):
    node: int
    seen_length: int  # how much of the list any client had seen when the request began
    is_outdated: bool  # a late copy of a write: its client has gone on, and reads no reply


class History:
    def __init__(self) -> None:
        self.requests: dict[int, Request] = {}
        self.pending: dict[int, Pending] = {}
        self.succeeded: set[int] = set()
        self.last_writes: dict[str, Write] = {}  # of each client
        self.seen_lengths: Counter[str] = Counter()

        # The state machine.
        self.applied = 0
        self.lists: dict[str, list[str]] = defaultdict(list)
        self.applied_numbers: Counter[str] = Counter()
        self.duplicates: Counter[str] = Counter()  # the entries that it has skipped, for each key

    def next_id(self) -> int:
        return max(self.requests, default=0) + 1

    def new_write(self, client: str, key: str) -> Write:
        """Return a client's next write.  No two writes have the same value."""
        number = self.last_writes[client].number + 1 if client in self.last_writes else 1
        return Write(self.next_id(), client, number, key, f"{client}{number}")

    def begin(self, node: int, request: Request) -> None:
        is_outdated = False
        if isinstance(request, Write):
            is_outdated = request.number < self.last_writes.get(request.client, request).number
            if not is_outdated:
                self.last_writes[request.client] = request
        self.requests[request.id] = request
        self.pending[request.id] = Pending(node, self.seen_lengths[request.key], is_outdated)

    def check(self, node: int, answer: Answer, committed: list[Entry]) -> None:
        """Apply the newly committed entries, and check the replies of a step.  Raises Violation."""
        for entry in answer.log or []:
            if entry.request_id is not None and entry.request_id not in self.requests:
                raise Violation(Rule.FORMAT, f"No request has the id {entry.request_id}. A no-op's command is null.")
        for entry in committed[self.applied :]:
            if entry.request_id is not None:
                self.apply(self.requests[entry.request_id])
        self.applied = len(committed)
        for reply in answer.replies:
            self.check_reply(node, reply)

    def apply(self, request: Request) -> None:
        if isinstance(request, Read):
            return
        if request.number > self.applied_numbers[request.client]:
            self.applied_numbers[request.client] = request.number
            self.lists[request.key].append(request.value)
        else:
            self.duplicates[request.key] += 1

    def check_reply(self, node: int, reply: Reply) -> None:
        pending = self.pending.pop(reply.id, None)
        if pending is None or pending.node != node:
            raise Violation(Rule.CLIENT_REPLY, f"It replies to the id {reply.id}, but no such request waits there.")
        if reply.is_error or pending.is_outdated:
            return
        request = self.requests[reply.id]
        if isinstance(request, Write):
            length = self.check_write(request, reply.result)
        else:
            length = self.check_read(request, reply.result, pending.seen_length)
        self.seen_lengths[request.key] = max(self.seen_lengths[request.key], length)
        self.succeeded.add(reply.id)

    def check_write(self, write: Write, result: object) -> int:
        """Return the length that the client has learned."""
        values = self.lists[write.key]
        if write.value not in values:
            raise Violation(Rule.ACKNOWLEDGE, f"It acknowledges {write.value}, but no committed entry has that write.")
        length = values.index(write.value) + 1
        if result != length:
            attempts = [
                each for each in self.requests.values() if isinstance(each, Write) and each.value == write.value
            ]
            rule = Rule.EXACTLY_ONCE if len(attempts) > 1 or self.duplicates[write.key] else Rule.RESULT
            wrong = f"Its result for {write.value} is {json.dumps(result)}, and not {length}."
            raise Violation(rule, f"{wrong} The list {write.key} must be {json.dumps(values)}.")
        return length

    def check_read(self, read: Read, result: object, seen_length: int) -> int:
        """Return the length that the client has learned."""
        values = self.lists[read.key]
        if result is None:
            result = []
        shown = f"It reads {read.key} as {json.dumps(result)}."
        if not isinstance(result, list) or result != values[: len(result)]:
            rule = Rule.EXACTLY_ONCE if self.duplicates[read.key] else Rule.RESULT
            raise Violation(rule, f"{shown} The committed writes give {json.dumps(values)}.")
        if len(result) < seen_length:
            raise Violation(Rule.LINEARIZABLE, f"{shown} But a client had been told of {values[seen_length - 1]}.")
        return len(result)
