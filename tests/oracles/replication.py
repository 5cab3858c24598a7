"""Replication against the real server: the comparer's random commands go to a master, and its replica must end up alike.

    python -m tests.oracles.replication --seeds 20          every generator, in both directions

In one direction the master is ours and the replica is redis-server, and in the other it is the reverse.  The first third
of the commands reaches the replica in a snapshot.  After the second third the link is cut, and the backlog fills the gap.
The generators that need Redis 7.2, 7.4 or 8 are used if such a redis-server is first on the PATH.
"""

import argparse
import importlib
import pkgutil
import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import islice
from random import Random
from types import ModuleType

import hiredis

from tests.oracles import generators
from tests.oracles.comparer import ON_THE_PATH, opening, requests_of
from tests.oracles.real_redis import RawClient
from tests.waiting import until
from tooling.processes.redis import mini_redis, redis_server

DIRECTIVES = ("--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0", "--hz", "100")
DIRECTIVES += ("--repl-backlog-size", "100mb")
CHANGE_NO_DATA = {"acl", "administration", "tracking", "usage"}
CHAPTERS = [each.name for each in pkgutil.iter_modules(generators.__path__) if each.name not in CHANGE_NO_DATA]


@contextmanager
def both_servers() -> Iterator[tuple[RawClient, RawClient]]:
    """Yield clients of our server and of the real one."""
    with (
        mini_redis(*DIRECTIVES, "--appendonly", "yes") as ours,
        redis_server(*DIRECTIVES) as real,
        closing(RawClient(ours.port)) as to_ours,
        closing(RawClient(real.port)) as to_real,
    ):
        yield to_ours, to_real


def ask(server: RawClient, line: str, *more: bytes):
    reader = hiredis.Reader(replyError=lambda text: text.encode())
    reader.feed(server.call(*line.encode().split(), *more))
    return reader.gets()


def field(server: RawClient, name: str) -> str:
    return re.search(rf"\n{name}:(.*)\r", ask(server, "INFO").decode())[1]


def usable_chapters(real: RawClient, names: list[str] = CHAPTERS) -> list[ModuleType]:
    chapters = [importlib.import_module(f"{generators.__name__}.{name}") for name in names]
    version = field(real, "redis_version")
    too_new = [mark for mark, needed in {**ON_THE_PATH, "NEEDS_7_4": "7.4"}.items() if version[:3] < needed[:3]]
    return [each for each in chapters if not any(hasattr(each, mark) for mark in too_new)]


def contents(server: RawClient) -> dict:
    """Return the functions, and for each key its digest, the moment at which it expires, and its consumer groups."""
    found = {"functions": sorted(library[-1] for library in ask(server, "FUNCTION LIST WITHCODE"))}
    for database in re.findall(r"\ndb(\d+):", ask(server, "INFO keyspace").decode()):
        ask(server, f"SELECT {database}")
        for key in ask(server, "KEYS *"):
            groups = ask(server, "XINFO GROUPS", key) if ask(server, "TYPE", key) == b"stream" else []
            found[database, key] = (
                ask(server, "DEBUG DIGEST-VALUE", key),
                ask(server, "PEXPIRETIME", key),
                # Redis passes on neither a consumer that got nothing, nor every count of entries or deliveries.
                [(group[1], group[7], ask(server, "XPENDING", key, group[1])) for group in groups],
            )
    return found


def differences(master: RawClient, replica: RawClient) -> dict:
    """Wait until the replica has everything, and return what the two servers hold differently."""
    ask(master, "SET last-write 1")
    assert ask(master, "WAIT 1 15000") == 1
    there, here = contents(master), contents(replica)
    return {key: (there.get(key), here.get(key)) for key in there | here if there.get(key) != here.get(key)}


def replicate(chapters: list[ModuleType], seed: int, count: int, master: RawClient, replica: RawClient) -> None:
    """Send `count` requests of each chapter to `master`.  Raises AssertionError if `replica` does not get the same data."""
    for server in (master, replica):
        ask(server, "REPLICAOF NO ONE")
        for request in [*(each for chapter in chapters for each in opening(chapter, 2)), [b"CONFIG", b"RESETSTAT"]]:
            server.call(*request)
    sources = [requests_of(chapter, Random(seed)) for chapter in chapters]

    def write_a_third(number: int) -> None:
        """Let each chapter work in a database of its own.  Their order changes, because some of them flush all data."""
        for database, requests in Random(f"{seed} {number}").sample(list(enumerate(sources)), len(sources)):
            with closing(RawClient(master.port)) as writer:
                writer.call(b"SELECT", b"%d" % (database % 16))
                for request in islice(requests, count // 3):
                    if b"RESETSTAT" not in request:  # the counters are checked at the end
                        writer.call(*request)

    def compare(after: str) -> None:
        """A key may expire between the looks at the two servers, so only a difference that stays counts."""
        first = differences(master, replica)
        lasting = first and {key: both for key, both in differences(master, replica).items() if key in first}
        assert not lasting, f"seed {seed}, after {after}: {lasting}"

    write_a_third(1)
    ask(replica, f"REPLICAOF 127.0.0.1 {master.port}")
    until(lambda: field(replica, "master_link_status") == "up")
    compare("the snapshot")
    write_a_third(2)
    compare("the stream")
    ask(master, "CLIENT KILL TYPE replica")
    write_a_third(3)
    compare("the cut")
    assert field(master, "sync_full") == "1"
    failed = re.findall(r"cmdstat_(\S+):.*failed_calls=[1-9]", ask(replica, "INFO commandstats").decode())
    assert not failed, f"seed {seed}: these commands have failed on the replica: {failed}"


def main() -> None:
    parser = argparse.ArgumentParser(description="Replicate random commands between our server and redis-server.")
    parser.add_argument("chapters", nargs="*", default=CHAPTERS, help="the generators to use; by default all")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--seeds", type=int, default=1)
    parser.add_argument("--count", type=int, default=900, help="the requests of each generator")
    arguments = parser.parse_args()
    with both_servers() as (ours, real):
        chapters = usable_chapters(real, arguments.chapters)
        for seed in range(arguments.seed, arguments.seed + arguments.seeds):
            replicate(chapters, seed, arguments.count, ours, real)
            replicate(chapters, seed, arguments.count, real, ours)
            print(f"seed {seed}: {len(chapters)} generators, equal data in both directions", flush=True)


if __name__ == "__main__":
    main()
