"""Checks inside the simulated nodes.  They only read, after each turn of a server and at each event of a sentinel.

servers     An equal replication id and offset mean equal data.  In every copy of a list, a number has the same
            predecessor.  A master keeps all that it holds.  So a write is lost only if the promoted replica did not
            hold it at its promotion, or if its master restarted without it.  WAIT counts only real copies.
            WAITAOF counts only append-only files that would hold the write if the power failed at that moment.
sentinels   A sentinel votes once in an epoch, and remembers that and its master after a restart.  A leader has the
            votes of a majority, so an epoch has one leader and one master.
"""

import logging
from collections import defaultdict
from collections.abc import Callable
from itertools import pairwise
from random import Random
from typing import Any, cast

from chaos.redis_ha.clients import DATABASES, NAME, Write, list_of
from miniredis.engine import Engine
from miniredis.persistence.aof_folder import LogFolder
from miniredis.persistence.restore import Restore
from miniredis.sentinel.server import Server as SentinelServer
from miniredis.server import Server
from miniredis.settings.options import OPTIONS
from miniredis.values.lists import List
from miniredis.values.sets import Set
from simulation.disk import SimulatedDisk
from tooling.plurals import count_of

logger = logging.getLogger("miniredis")

FORMS: dict[type, Callable[[Any], object]] = {List: tuple, Set: frozenset, bytes: bytes, bytearray: bytes}


def after(owner: object, method: str, look: Callable[..., None]) -> None:
    """Call `look` after each call of one object's method, with the same arguments."""
    original = getattr(owner, method)

    def watched(*arguments: Any) -> Any:
        result = original(*arguments)
        look(*arguments)
        return result

    setattr(owner, method, watched)


def _list_after_power_loss(server: Server, writer: int) -> list[bytes]:
    """Return a writer's list as the append-only file would hold it after the worst power failure.

    The power fails for a copy of the disk, which a new engine then loads.  The server does not notice anything.
    """
    disk = SimulatedDisk(Random(0))
    folder = server.persistence.folder
    disk.restore(cast(SimulatedDisk, folder.disk).image(survives=lambda change: False))
    engine = Engine(OPTIONS.load(), server.engine.clock, Random(0), server.engine.call_later)
    log = LogFolder(disk, folder.directory, server.settings.appenddirname, folder.prefix)
    log.read()
    engine.loading = logger.disabled = True  # no server is starting, so the trace must not tell of loading
    restore = Restore(engine, disk, engine.persistence.state)
    snapshot = f"{folder.directory}/{server.settings.dbfilename}"
    has_only_snapshot = not folder.exists and disk.exists(snapshot)  # a graceful shutdown has deleted the crash log
    try:
        list(restore.from_snapshot(snapshot) if has_only_snapshot else restore.from_log(log))
    finally:
        logger.disabled = False
    database, key = list_of(writer)
    return list(engine.databases[database].values.get(key, ()))


def replaced_lists(server: Server, writers: int) -> list[list[int]]:
    """Return the list of each writer in the file `dump.rdb.replaced` of a server.  Without that file, they are empty."""
    engine = Engine(OPTIONS.load(), server.engine.clock, Random(0), server.engine.call_later)
    restore = Restore(engine, server.persistence.disk, engine.persistence.state)
    list(restore.from_snapshot("dump.rdb.replaced"))
    places = map(list_of, range(writers))
    return [list(map(int, engine.databases[database].values.get(key, ()))) for database, key in places]


class Servers:
    """Watches all servers.  If `durable`, they run with `appendfsync always`."""

    def __init__(self, violations: list[str], writers: int, durable: bool) -> None:
        self.violations = violations
        self.writers = range(writers)
        self.durable = durable
        self.data: dict[tuple[str, int], tuple[str, object]] = {}  # for an id and offset: who was seen first, with what
        self.predecessors: dict[tuple[int, bytes], bytes] = {}  # for a writer and one of its numbers
        self.holders: dict[tuple[int, bytes], set[str]] = defaultdict(set)  # the servers that have ever held it
        self.lists: dict[str, list[tuple[bytes, ...]]] = {}  # of each server, at the last look
        self.masters: set[str] = set()  # the servers that were masters at the last look
        # The writes that each server has acknowledged since it became a master.
        self.acknowledged_as_master: dict[str, list[Write]] = defaultdict(list)
        self.newest: dict[str, Server] = {}  # the process that was started last on each host

    def watch(self, name: str, server: Server) -> None:
        """Begin to watch a server that has just been started."""
        self.newest[name] = server
        self.masters.discard(name)

        def look(*_: object) -> None:
            if not server.engine.loading:
                self._look(name, server.engine)

        after(server.persistence, "flush", look)
        after(server.engine.replication, "promote", look)

    def data_deleted(self, name: str) -> None:
        """Note that a stopped server has lost its files, so that its next start owes no write."""
        self.masters.discard(name)
        self.acknowledged_as_master[name].clear()
        self.lists[name] = [() for _ in self.writers]

    def _look(self, name: str, engine: Engine) -> None:
        if (position := engine.replication.position()) is not None:
            data = [
                {key: (FORMS[type(value)](value), expires_at) for key, value, expires_at in database.items()}
                for database in engine.databases[:DATABASES]
            ]
            first, known = self.data.setdefault(position[:2], (name, data))
            if known != data:
                self.violations.append(f"{name} and {first} have different data at offset {position[1]} of the same id")
        lists = [tuple(engine.databases[index].values.get(key, ())) for index, key in map(list_of, self.writers)]
        for writer, new, old in zip(self.writers, lists, self.lists.get(name) or [()] * len(lists), strict=True):
            kept = len(old) if new[: len(old)] == old else 0
            if kept < len(old) and name in self.masters and engine.replication.is_master:
                self.violations.append(f"{name} has lost writes of writer {writer} while it was a master")
            for before, number in pairwise((b"", *new)[kept:]):
                self.holders[writer, number].add(name)
                if self.predecessors.setdefault((writer, number), before) != before:
                    self.violations.append(f"on {name}, write {int(number)} of writer {writer} follows the wrong one")
        self.lists[name] = lists
        if not engine.replication.is_master:
            self.masters.discard(name)
            self.acknowledged_as_master[name].clear()
        elif name not in self.masters:
            self.masters.add(name)
            if self.durable:
                for write in self.acknowledged_as_master[name]:
                    if b"%d" % write.number not in lists[write.writer]:
                        self.violations.append(f"{name} has restarted without {write}, in spite of appendfsync always")

    def answered(self, write: Write) -> None:
        """Check a write that a client has seen acknowledged."""
        holders = self.holders[write.writer, b"%d" % write.number]
        if len(holders) < 1 + write.copies:
            self.violations.append(
                f"{write}, has {count_of(write.copies, 'copies')} by WAIT, but only {sorted(holders)} have held it"
            )
        if write.server in self.masters and b"%d" % write.number in self.lists[write.server][write.writer][-1:]:
            self.acknowledged_as_master[write.server].append(write)
        if write.master_logs and not self._may_count(write.server, write):
            self.violations.append(f"{write}, is in the master's log by WAITAOF, but a power failure would lose it")
        if write.replica_logs:
            safe = [name for name in sorted(holders - {write.server}) if self._may_count(name, write)]
            if len(safe) < write.replica_logs:
                self.violations.append(
                    f"{write}, is in {write.replica_logs} replicas' logs by WAITAOF, but a power failure would leave {safe}"
                )

    def _may_count(self, name: str, write: Write) -> bool:
        """Return whether WAITAOF may have counted a server that has held `write`.

        A full resync may have replaced the server's data while the answer was on its way.  Then nothing can be said.
        """
        number = b"%d" % write.number
        is_replaced = number not in self.lists[name][write.writer]
        return is_replaced or number in _list_after_power_loss(self.newest[name], write.writer)


class Sentinels:
    """Watches all sentinels, of which there are `count`."""

    def __init__(self, violations: list[str], count: int) -> None:
        self.violations = violations
        self.majority = count // 2 + 1
        self.votes: dict[int, dict[str, str]] = defaultdict(dict)  # for an epoch: the vote of each sentinel
        self.masters: dict[int, str] = {}  # for a config epoch
        self.epochs: dict[str, tuple[int, int]] = {}  # for a sentinel: the epochs of its last vote and of its master

    def watch(self, name: str, server: SentinelServer) -> None:
        """Begin to watch a sentinel that has just read its file."""
        group = server.sentinel.groups[NAME]
        violations = self.violations

        def look(channel: str, message: str) -> None:
            if channel == "+vote-for-leader":
                if name in self.votes[group.vote_epoch]:
                    violations.append(f"{name} has voted twice in epoch {group.vote_epoch}")
                self.votes[group.vote_epoch][name] = group.voted_for
            elif channel == "+elected-leader" and group.failover:
                votes = list(self.votes[group.failover.epoch].values()).count(server.sentinel.id)
                if votes < self.majority:
                    violations.append(
                        f"{name} leads epoch {group.failover.epoch} with {count_of(votes, 'votes')}, without a majority"
                    )
            if self.masters.setdefault(group.config_epoch, group.master.name) != group.master.name:
                violations.append(f"epoch {group.config_epoch} has two masters")
            voted, chosen = self.epochs.get(name, (0, 0))
            if group.vote_epoch < voted or group.config_epoch < chosen:
                violations.append(
                    f"{name} has gone back behind its vote of epoch {voted} or its master of epoch {chosen}"
                )
            self.epochs[name] = group.vote_epoch, group.config_epoch

        after(server, "publish", look)
