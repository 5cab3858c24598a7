"""Servers that are wrong in one place: to show that the simulation would have noticed.

Each bug is one function of the honest server, replaced while a seed runs.  The servers have no switch for it, and whoever
adds a promise to the scenario adds here the bug that breaks it.

    bug            registers a wrong function in place of one that keeps a promise
    judge_planted  runs one seed with one bug; it is a top-level function, because the runner sends it to other processes
"""

from collections.abc import Callable
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from unittest.mock import patch

from durable.appender import Appender
from lab.faults.redis.simulated import judge_miniredis
from miniredis.command import COMMANDS, find
from miniredis.commands.strings import setex
from miniredis.engine import Engine
from miniredis.keyspace.eviction import Eviction
from miniredis.persistence.aof import Log
from miniredis.persistence.aof_folder import LogFolder
from miniredis.persistence.aof_reader import Replay
from miniredis.persistence.files import FilePersistence
from miniredis.persistence.snapshotter import SteppedCopy
from miniredis.server import Server
from miniredis.session import Session


@dataclass(frozen=True)
class Bug:
    """`owner.name` is replaced by `wrong`.

    appendfsync  the policy under which the bug breaks a promise
    seeds        how many of the first seeds are enough to catch it
    told         words that the failure must contain, to show that it comes from this bug
    stress       one of STRESSES
    """

    owner: object
    name: str
    wrong: Callable[..., object] | property
    seeds: int
    told: str
    appendfsync: str = "always"
    stress: str = "crashes"


BUGS: dict[str, Bug] = {}


def bug(owner, name, *, seeds, told, appendfsync="always", stress="crashes"):
    """Return a decorator that registers a replacement for `owner.name`.  The function's name becomes the bug's."""

    def plant(wrong):
        title = wrong.fget.__name__ if isinstance(wrong, property) else wrong.__name__
        BUGS[title] = Bug(owner, name, wrong, seeds, told, appendfsync, stress)
        return wrong

    return plant


@contextmanager
def planted(*names):
    """Plant these bugs in the server, until the end of the block."""
    with ExitStack() as stack:
        for name in names:
            entry = BUGS[name]
            stack.enter_context(patch.object(entry.owner, entry.name, entry.wrong))
        yield


async def judge_planted(world, name, appendfsync):
    """Run `judge_miniredis` with one bug."""
    with planted(name):
        return await judge_miniredis(world, appendfsync, BUGS[name].stress)


# Replies and fsync


@bug(FilePersistence, "gating", seeds=20, told="must survive")
@property
def a_reply_does_not_wait_for_its_fsync(self):
    return False


@bug(Server, "_end_turn", seeds=60, told="was seen")
def a_reader_does_not_wait_for_what_others_wrote(self):
    changed = bool(self.persistence.log.buffered)
    self.persistence.flush()
    if self.failed:
        return
    answering, self.answering = self.answering, {}
    position = self.persistence.written_offset
    for client in answering:
        data = self._take(client)
        if (changed or client.gated) and self.persistence.gating:
            client.gated += 1
            self.gate.append((position, client, data))
        else:
            self._write(client, data)


# Loading


@bug(Replay, "_end_is_cut", seeds=20, told="Bad file format")
def a_torn_tail_is_left_standing(self, size):
    pass


@bug(LogFolder, "open_last", seeds=60, told="after it had read")
def what_was_loaded_is_taken_for_durable(self):
    if not self.manifest.increments:
        return self.open_next()
    return self.disk.open(self.path_of(self.manifest.increments[-1]), "a")


@bug(Replay, "_replay", seeds=40, told="no number of them explains")
def half_of_a_torn_transaction_is_applied(self, request, end):
    command = find(request)
    if command.name not in ("multi", "exec"):
        self._run(command, request, end)
    self.position = end


# Rewriting


@bug(SteppedCopy, "step", seeds=20, told="cannot read ")
def a_base_is_named_before_it_is_durable(self):
    if self._done is None:
        return
    for chunk in self.remaining:
        self._file.append(chunk)
    self._end(None)


@bug(LogFolder, "commit", seeds=40, told="must survive")
def a_rewrite_drops_what_was_written_meanwhile(self, written, *, kept=1, waiting=False):
    base = self.manifest.next_base(self.prefix)
    self.disk.rename(written, self.path_of(base))
    self.disk.fsync_dir(self.path)
    self._replace(self.manifest.rewritten(base, 0))


@bug(LogFolder, "_replace", seeds=60, told="cannot read ")
def a_manifest_is_written_over_in_place(self, manifest):
    file = self.disk.open(self.path + "/" + self.manifest_name, "w")
    file.append(manifest.text().encode())
    file.fsync_now()
    self.disk.fsync_dir(self.path)
    self.manifest = manifest


# What goes into the append-only file


@bug(Engine, "propagate_instead", seeds=60, told="taken and is there again")
def chance_is_written_down_instead_of_its_outcome(self, database, *requests):
    pass


@bug(Engine, "propagate_instead", seeds=60, told="after its deadline")
def a_time_to_live_is_written_down_instead_of_its_end(self, database, *requests):
    pass


@bug(COMMANDS[b"SETEX"], "handler", seeds=40, told="after its deadline", stress="scripts")
def setex_writes_down_how_long_instead_of_until_when(db, key, seconds, value):
    reply = setex(db, key, seconds, value)
    if db.engine.pending:
        db.engine.pending[-1] = (db.index, (b"SETEX", key, seconds, value))
    return reply


# Short of memory


@bug(Eviction, "allowed", seeds=40, told="may only be", stress="memory")
@property
def keys_are_evicted_while_the_log_is_read(self):
    return not self.engine.interrupted


@bug(Eviction, "_remove", seeds=20, told="it was gone and has come back", stress="memory")
def an_eviction_is_not_written_down(self, database, key):
    database.delete(key)


carry_out = Session.carry_out


@bug(Session, "carry_out", seeds=40, told="was gone within the unit that wrote it", stress="memory")
def keys_are_evicted_within_transactions_and_scripts(self, command, request):
    eviction = self.engine.eviction
    if (self.in_exec or self.in_script) and eviction.limit:
        self.engine.end_unit()
        eviction.evict()
    return carry_out(self, command, request)


# A script that lets others in


@bug(Engine, "abandon_unit", seeds=40, told="no number of them explains", stress="scripts")
def half_of_a_script_is_kept_at_the_end(self):
    self.stop_scripts()


# The fsync of every second


@bug(Log, "every_second", seeds=20, told="must survive", appendfsync="everysec")
def everysec_never_comes(self):
    pass


# A failing disk


@bug(Appender, "_cut", seeds=60, told="Bad file format", appendfsync="everysec")
def bytes_of_a_failed_append_are_left_standing(self):
    self._torn = False
