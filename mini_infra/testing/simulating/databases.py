"""SQLite in the simulation: the files are real, but a killed host loses its connections and its open transactions.

SQLite never sleeps for a lock here, since its holder could not run meanwhile.  sqlite_thread.py waits in virtual time.
"""

import gc
import re
import sqlite3
import weakref
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cache, partial
from typing import Any

COMMIT = re.compile(r"\s*(COMMIT|END)\b", re.IGNORECASE)
CHANGE = re.compile(r"\s*(INSERT|UPDATE|DELETE|REPLACE)\b", re.IGNORECASE)
READ = re.compile(r"\s*SELECT\b.*\bFROM\b", re.IGNORECASE | re.DOTALL)
TIME_FUNCTIONS = {"date": 0, "time": 0, "datetime": 0, "julianday": 0, "unixepoch": 0, "strftime": 1}
"""SQLite's functions that can read the machine's clock, and the position of the time among their arguments."""
TIME_KEYWORDS = {"current_date": "date", "current_time": "time", "current_timestamp": "datetime"}


@dataclass
class Usage:
    """What is known about a connection.  This is its attribute `mini`."""

    owner: str  # the host that has opened it
    user: str  # the host of its last statement
    timeout_s: float
    statement: str = ""
    has_read: bool = False  # in its open transaction

    def longest_wait_s(self) -> float:
        """Return how long the last statement may wait.  A reader that turns into a writer may not: it could deadlock."""
        return 0 if self.has_read and CHANGE.match(self.statement) else self.timeout_s

    def authorize(self, action: int, name: str | None, value: str | None, *_: object) -> int:
        """Keep two pragmas from SQLite.  With one it would sleep, and with the other it would refuse our time functions."""
        pragma = str(name).lower() if action == sqlite3.SQLITE_PRAGMA and value else None
        if pragma == "busy_timeout":
            self.timeout_s = float(str(value)) / 1000
        return sqlite3.SQLITE_IGNORE if pragma in ("busy_timeout", "trusted_schema") else sqlite3.SQLITE_OK


class Databases:
    """All open connections.  Each run says how to tell who is running, and what happens at a commit."""

    def __init__(self) -> None:
        self.running_host: Callable[[], str] = lambda: ""
        self.running_process: Callable[[], object] = lambda: None
        self.on_commit: Callable[[], object] = lambda: None
        self._connect = sqlite3.connect
        self._connections: weakref.WeakSet[Any] = weakref.WeakSet()

    def connect(self, database: Any, *args: Any, **options: Any) -> Any:
        """Do what sqlite3.connect does, but with the virtual clock, and without a busy timeout."""
        options |= dict(zip(("timeout", "detect_types", "isolation_level", "check_same_thread"), args, strict=False))
        usage = Usage(self.running_host(), self.running_host(), options.get("timeout", 5.0))
        options |= {"timeout": 0, "factory": _with_attributes(options.get("factory", sqlite3.Connection))}
        connection = self._connect(database, **options)
        connection.mini = usage
        connection.set_authorizer(usage.authorize)
        for name in TIME_FUNCTIONS:  # an index may use only deterministic functions
            connection.create_function(name, -1, partial(self._time_function, name), deterministic=True)
        for keyword, name in TIME_KEYWORDS.items():
            connection.create_function(keyword, 0, partial(self._time_function, name))
        reference = weakref.ref(connection)
        connection.set_trace_callback(lambda statement: self._executing(reference(), statement))
        self._connections.add(connection)
        return connection

    def _time_function(self, name: str, *args: object) -> Any:
        """Return the result of SQLite's own function, with the virtual time in place of 'now' or of a missing time."""
        values = list(args)
        position = TIME_FUNCTIONS[name]
        given = str(values[position]).lower() if position < len(values) else "now"
        now = datetime.now(UTC).replace(tzinfo=None).isoformat(timespec="milliseconds")
        if given == "now":
            values[position : position + 1] = [now]
        elif given in ("subsec", "subsecond"):
            values.insert(position, now)
        with closing(self._connect(":memory:")) as plain:
            return plain.execute(f"SELECT {name}({','.join('?' * len(values))})", values).fetchone()[0]

    def _executing(self, connection: Any, statement: str) -> None:
        usage = connection.mini
        usage.user = self.running_host()
        usage.statement = statement
        usage.has_read = connection.in_transaction and (usage.has_read or bool(READ.match(statement)))
        if COMMIT.match(statement) or (not connection.in_transaction and CHANGE.match(statement)):
            self.on_commit()

    def host_died(self, host: str) -> None:
        """Close the connections that a host has opened.  Roll back what it has begun on a connection of the test."""
        own = [each for each in self._connections if each.mini.owner == host]
        if own:
            for cursor in gc.get_referrers(*own):
                if isinstance(cursor, sqlite3.Cursor):  # a half-read cursor holds a lock
                    with suppress(sqlite3.ProgrammingError):
                        cursor.close()
        for connection in list(self._connections):
            with suppress(sqlite3.ProgrammingError):  # it is closed already
                if connection in own:
                    connection.close()
                elif connection.mini.user == host:
                    connection.rollback()


@cache
def _with_attributes(factory: type) -> type:
    return type(factory.__name__, (factory,), {})


DATABASES = Databases()


def install() -> None:
    vars(sqlite3)["connect"] = vars(sqlite3.dbapi2)["connect"] = DATABASES.connect
