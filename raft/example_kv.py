"""A state machine to replicate: a table with put, get and compare-and-swap, and the sessions that make a retry harmless.

A client that gets no reply cannot know whether its command was carried out, so it sends it again.  But a `cas` that
runs twice would answer that somebody else was faster.  Therefore clients open a *session*, number their commands, and
send one at a time.  The machine keeps each session's last number and result *in the replicated state*.  So a new
leader, or a node that starts from a snapshot, recognises a retry just as the old leader would have.

    command   [OPEN]                                  returns a session: the index of its own entry, never given twice
              [session, number, PUT, key, value]      returns None
              [session, number, CAS, key, old, new]   returns whether `old` was there (None: nothing is)
              [session, number, GET, key]             returns the value; usually asked by read index instead

The number of sessions is limited, and the least recently used one is dropped first.  Its later commands are refused,
because they might run twice.  The order of use comes from the log and not from clocks, so that all nodes agree.

The machine is deterministic: the same entries give the same state on every node.  Sources: Ongaro (2014 thesis)
§6.3 "Implementing linearizable semantics"; Ongaro and Ousterhout (2014) §8.  Next: host.py replicates it.
"""

from typing import Any, cast

import msgpack

OPEN = "open"
PUT = "put"
CAS = "cas"
GET = "get"
SESSIONS_MAX = 1000
EXPIRED = "the session has expired"
STALE = "a newer command of this session was carried out already"


class Refused(Exception):
    """The command was not carried out, and never will be."""


def encode_command(*command: Any) -> bytes:
    """Return a command as the bytes to propose."""
    return cast(bytes, msgpack.packb(command))


class Table:
    """Keys and values, and the sessions of the clients."""

    def __init__(self, sessions_max: int = SESSIONS_MAX) -> None:
        self.values: dict[str, Any] = {}
        self.sessions: dict[int, tuple[int, Any]] = {}  # session: last number and its result; least recently used first
        self._sessions_max = sessions_max

    def apply(self, index: int, data: bytes) -> Any:
        """Carry out the command of one committed entry, and return its result.  A `Refused` is returned, not raised."""
        command = msgpack.unpackb(data, use_list=False)
        if command[0] == OPEN:
            self.sessions[index] = (0, None)
            if len(self.sessions) > self._sessions_max:
                del self.sessions[next(iter(self.sessions))]
            return index
        session, number, *operation = command
        if session not in self.sessions:
            return Refused(EXPIRED)
        last, result = self.sessions[session]
        if number < last:
            return Refused(STALE)
        if number > last:
            result = self._execute(operation)
        del self.sessions[session]
        self.sessions[session] = (number, result)  # at the end, as the most recently used
        return result

    def _execute(self, operation: list[Any]) -> Any:
        match operation:
            case ["put", key, value]:
                self.values[key] = value
                return None
            case ["cas", key, old, new]:
                if self.values.get(key) != old:
                    return False
                self.values[key] = new
                return True
            case ["get", key]:
                return self.values.get(key)
        raise ValueError(f"no such operation: {operation!r}")

    def get(self, key: str) -> Any:
        """Return the value of `key`, or None."""
        return self.values.get(key)

    def snapshot(self) -> bytes:
        """Return the values and the sessions as bytes.  A retry must be recognised after a snapshot too."""
        return cast(bytes, msgpack.packb([self.values, list(self.sessions.items())]))

    def restore(self, snapshot: bytes) -> None:
        """Replace the values and the sessions by those of `snapshot`."""
        values, sessions = msgpack.unpackb(snapshot, use_list=False)
        self.values = values
        self.sessions = dict(sessions)
