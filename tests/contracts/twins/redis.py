"""miniredis's twins: an engine on each kind of its files, and a sentinel on its configuration file."""

import asyncio
import re
from importlib import import_module

from chaos.planted import Change
from miniredis.commands import hash_expiry
from miniredis.process.host import ShutdownOptions
from miniredis.rdb import snapshots, streams
from miniredis.sentinel import saved_state
from tests.contracts.twins.twin import KILL, Twin
from tests.miniredis.persistence.persistent_engine import Server
from tests.miniredis.sentinel.harness import ANN, BOB, CY, IPS, ONE, THREE, TWO, Harness
from tests.oracles.comparer import requests_of

GENERATORS = (
    "bitmaps dump expiry functions geo hash_expiry hashes hyperloglog keys lists sets sorted_sets sorting strings"
)
NOT_PROMISED = re.compile(
    rb"(?i)\b(spop|[shz]?random\w*|[shz]rand\w+|object|debug|config|[shz]?scan|dump|memory|pfdebug|dbsize)\b"
)
"""Requests whose answers depend on the encoding of a value or on the order in a hash table, which a load chooses anew.
DBSIZE also counts expired keys, which a load leaves out.
"""


class OneEngine(Twin):
    """The requests of tests/oracles/generators, a few from one generator at a time.

    The lines of a reply are compared in any order.  `contents` finds a list or a stream whose order has changed.
    """

    has_log, housekeeping = False, None
    steps_per_life = 80
    must_meet = ("string", "list", "set", "zset", "hash", "stream", "a function", "a group", "an expiry")
    quick, slow = 2, 5

    def __init__(self, world, random):
        super().__init__(world, random)
        names = GENERATORS.split()
        chosen = ["streams", names[world.seed % 7], names[7 + world.seed % 7], random.choice(names)]
        self.requests = [requests_of(import_module(f"tests.oracles.generators.{name}"), random) for name in chosen]
        self.server, self.turn = None, 0

    async def start(self):
        """Start with RDB version 11, because 10 has no field for a consumer's active-time."""
        former = self.server
        self.server = Server(self.disk, enable_debug_command="yes", rdb_version=11, appendonly=self.has_log)
        if former:
            self.server.clock.us = former.clock.us
        await self.server.persistence.start()

    async def stop(self):
        assert self.server.persistence.prepare_stop(ShutdownOptions(save=not self.has_log))
        await self.server.persistence.stop()

    async def step(self):
        server, dice = self.server, self.random.random()
        if dice < 0.05:
            server.advance(self.random.choice([1, 3, 1000, 100_000]))
            return "time passes", None
        if dice < 0.06 and self.housekeeping:
            server(self.housekeeping, client=server.connect())
            return self.housekeeping, None
        if dice < 0.16:
            self.turn = self.random.randrange(len(self.requests))
        words = next(words for words in self.requests[self.turn] if not NOT_PROMISED.search(b" ".join(words)))
        reply = server(*words)
        if not reply:  # it blocks
            server.advance(1000)
            reply += server.said(server.client)
        await asyncio.sleep(0.001)  # a snapshot is written meanwhile
        return repr(words), sorted(self.masked(reply).split(b"\r\n"))

    def masked(self, reply):
        """Return as much of a reply as a restart keeps."""
        return reply

    async def forget(self, ending):
        """A restart ends the connection, and the local variables of functions begin anew."""
        server = self.server
        server.client = server.connect()
        server("FUNCTION", "RESTORE", server.ask("FUNCTION DUMP").encode("latin-1"), "FLUSH")

    async def contents(self):
        server, client = self.server, self.server.connect()

        def ask(line, *more):
            return server.ask(line, *more, client=client)

        found = {"functions": sorted(map(repr, ask("FUNCTION LIST WITHCODE")))}
        self.meet("a function", found["functions"])
        for index in map(int, re.findall(r"\ndb(\d+):", ask("INFO keyspace"))):
            ask(f"SELECT {index}")
            for key in [key.encode("latin-1") for key in ask("KEYS *")]:
                kind = ask("TYPE", key)
                self.meet(kind)
                found[index, key] = kind, ask("PEXPIRETIME", key), ask("DEBUG DIGEST-VALUE", key)
                self.meet("an expiry", found[index, key][1] > 0)
                if kind == "stream":
                    self.meet("a group", ask("XINFO GROUPS", key))
                    described = server("XINFO", "STREAM", key, "FULL", "COUNT", 0, client=client)
                    found[index, key, "stream"] = self.masked(described)
                if kind == "hash":
                    fields = [field.encode("latin-1") for field in sorted(ask("HKEYS", key))]
                    found[index, key, "fields"] = ask("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)
        return found


class Log(OneEngine):
    has_log = True

    def masked(self, reply):
        """Only a snapshot saves when a consumer was last seen."""
        return re.sub(rb"(idle|inactive|seen-time|active-time)\r\n:-?\d+", rb"\1", reply)


class RewrittenLog(Log):
    housekeeping = "BGREWRITEAOF"
    must_meet = (*Log.must_meet, "a third base")

    async def prepare(self, ending):
        self.meet("a third base", "appendonly.aof.3.base.rdb" in self.disk.listdir("appendonlydir"))


class Snapshot(OneEngine):
    housekeeping = "BGSAVE"

    async def prepare(self, ending):
        """A kill loses what came after the last snapshot."""
        if ending == KILL:
            await self.server.child_ends()
            self.server("BGSAVE", client=self.server.connect())
            await self.server.child_ends()


class OneSentinel(Twin):
    """Other sentinels ask for votes and tell of failovers, and an operator changes settings.

    The file says in which epoch the sentinel has voted, but not for whom.
    """

    must_meet = ("a vote", "+switch-master")

    def __init__(self, world, random):
        super().__init__(world, random)
        self.harness, self.epoch = Harness(), 0

    async def start(self):
        harness = self.harness
        harness.sentinel = harness.restarted()
        harness.session = harness.connect()

    async def step(self):
        pick, harness = self.random.choice, self.harness
        self.epoch += self.random.random() < 0.3
        group, server, other = pick(["shop", "shop", "mail"]), pick([ONE, TWO, THREE]), pick([ANN, BOB, CY])
        epochs = [max(0, self.epoch - pick([0, 0, 1, 3])) for _ in range(2)]
        hello = f"{pick([IPS[other]] * 5 + [IPS[ANN]])},26379,{other},{max(epochs)},{group},{server},6379,{min(epochs)}"
        option = pick(
            [("quorum", pick("123")), ("parallel-syncs", pick("12")), ("auth-pass", pick(["", "a b", '"\n']))]
        )
        words = pick(
            [
                *[("SENTINEL IS-MASTER-DOWN-BY-ADDR", server, "6379", str(epochs[0]), other)] * 8,
                *[("PUBLISH __sentinel__:hello", hello)] * 5,
                *[("SENTINEL SET", group, *option)] * 2,
                ("SENTINEL SET", group, "rename-command", "CONFIG", pick(["config", "secret"])),
                ("SENTINEL CONFIG SET", *pick([("announce-port", pick("07")), ("sentinel-pass", pick(["", "x y"]))])),
                ("SENTINEL MONITOR", group, server, "6379", "2"),
                pick([("SENTINEL RESET", group), ("SENTINEL REMOVE", "mail")]),
            ]
        )
        answer = harness.ask(*words)
        self.met |= {"a vote" if channel == "+vote-for-leader" else channel for _, channel, _ in harness.events}
        return " ".join(words), answer

    async def forget(self, ending):
        for group in self.harness.sentinel.groups.values():
            group.voted_for = ""

    async def contents(self):
        sentinel = self.harness.sentinel
        found = {"own": (sentinel.id, sentinel.current_epoch, self.harness.ask("SENTINEL CONFIG GET *"))}
        for name, group in sentinel.groups.items():
            found[name] = group.config_epoch, group.vote_epoch, dict(group.renamed), group.settings.get("*")
            found[name, "instances"] = [(each.kind, each.name, str(each.address)) for each in group.instances]
        return found


TWINS = {"AOF": Log, "rewritten AOF": RewrittenLog, "RDB": Snapshot, "sentinel": OneSentinel}
PLANTED_BUGS = {
    "a field's time to live begins anew": (
        Log,
        5,
        Change(hash_expiry._expire, "engine.propagate_instead(db.index, request)", "pass"),
    ),
    "a base has no functions": (
        RewrittenLog,
        3,
        Change(snapshots.snapshot, "if with_functions", "if not aof_base"),
    ),
    "a stream forgets what it has deleted": (
        Snapshot,
        2,
        Change(streams.read_stream, "stream.max_deleted_id =", "_ ="),
    ),
    "a sentinel forgets its vote": (
        OneSentinel,
        0,
        Change(saved_state._load_group_line, "group.vote_epoch = checked_epoch(epoch)", "pass"),
    ),
}
