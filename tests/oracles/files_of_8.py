"""What a real Redis 8 writes into its files, payloads and replication stream, recorded for `make test`.

    python -m tests.oracles.files_of_8 [REDIS-SERVER]      records again; by default with the server of `make real-redis-8`

A recording is compressed JSON, in which bytes are text in Latin-1.  8.6 writes RDB version 13, and 8.8 writes 14.
"""

import json
import lzma
import shlex
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

from tests.contracts.releases.redis import LIBRARY, NEWER_WRITES, WRITES
from tests.oracles.real_redis import REDIS_8, RawClient, real_redis, request
from tests.oracles.recordings import FOLDER
from tests.oracles.replication import DIRECTIVES, ask, contents, field
from tests.waiting import until

MORE_WRITES = "XREADGROUP GROUP g dan CLAIM 0 STREAMS x >; XGROUP CREATE empty g 0 MKSTREAM; XADD y 1 ACKED DELREF"
LINES = [line.strip() for line in (WRITES + NEWER_WRITES + MORE_WRITES).replace("\n", ";").split(";") if line.strip()]
UNSUPPORTED = {
    "ZUNIONSTORE k 1 z AGGREGATE COUNT": ("ZUNIONSTORE", None),
    "XADD k IDMP p 1 * a 1": ("XADD", "idempotent producers"),
    "XCFGSET k IDMP-DURATION 5": ("XCFGSET", "XCFGSET"),
    "XNACK k g FAIL IDS 1 1": ("XNACK", "XNACK"),
    "ARSET k 0 a": ("ARSET", "an array"),
    "VADD k VALUES 2 1 2 e": ("VADD", "vectorset"),
}
"""A write -> the words that name it when it is refused in a stream, and in a file.  None: its result is ordinary data."""
END = request([b"PUBLISH", b"end", b""])


def recorded(version):
    return json.loads(lzma.decompress((FOLDER / f"{version}.json.xz").read_bytes()))


def state(server):
    """Return all data as text.  The digest covers the deadlines of fields too."""
    found = sorted(map(repr, contents(server).items()))
    ask(server, "SELECT 0")
    return [*found, ask(server, "DEBUG DIGEST").decode()]


def write(server):
    """Send all LINES, and yield each after its reply."""
    known = {"$one": LIBRARY.format("one").encode(), "$two": LIBRARY.format("two").encode()}
    is_8_8 = field(server, "redis_version") >= "8.8"
    for line in LINES:
        if line.startswith("INCREX") and not is_8_8:
            continue
        reply = server.call(*(known.get(word, word.encode()) for word in shlex.split(line)))
        assert not reply.startswith(b"-"), (line, reply)
        known["$reply"] = reply.partition(b"\r\n")[2][:-2]
        yield line


def record(real, follower, folder):
    def passed_on():
        ask(real, "PUBLISH end", b"")
        return b"".join(iter(follower.reply, END)).decode("latin-1")

    def snapshot():
        ask(real, "SAVE")
        return (folder / "dump.rdb").read_bytes().decode("latin-1")

    def log(preamble=None):
        if preamble:
            ask(real, f"CONFIG SET aof-use-rdb-preamble {preamble}")
            ask(real, "BGREWRITEAOF")
            until(lambda: field(real, "aof_rewrite_in_progress") == "0")
        *_, base = sorted(folder.glob("appendonlydir/*.base.*"))
        *_, increment = sorted(folder.glob("appendonlydir/*.incr.aof"))
        return (base.read_bytes() + increment.read_bytes()).decode("latin-1")

    follower.send([b"SYNC"])
    follower.file.read(int(next(line for line in follower.file if line.startswith(b"$"))[1:]))
    found = {"stream": [(line, passed_on(), ask(real, "DEBUG DIGEST").decode()) for line in write(real)]}
    found |= {"now_ms": time.time_ns() // 10**6, "state": state(real), "snapshot": snapshot(), "unsupported": {}}
    found["logs"] = {"increment": log(), "preamble": log("yes"), "commands": log("no")}
    found["payloads"] = {
        key.decode(): (ask(real, "DUMP", key).decode("latin-1"), ask(real, "DEBUG DIGEST-VALUE", key)[0].decode())
        for key in ask(real, "KEYS *")
        if ask(real, "PERSIST", key) is not None
    }
    for line in UNSUPPORTED if field(real, "redis_version") >= "8.8" else ():
        before = ["FLUSHALL", "ZADD z 1 a"]
        before += ["XADD k 1 a 1", "XGROUP CREATE k g 0", "XREADGROUP GROUP g c STREAMS k >"] if line[0] == "X" else []
        for each in before:
            ask(real, each)
        passed_on()
        ask(real, line)
        found["unsupported"][line] = passed_on(), snapshot(), ask(real, "DUMP k").decode("latin-1")
    return found


if __name__ == "__main__":
    options = (*DIRECTIVES, "--appendonly", "yes", "--repl-ping-replica-period", "9999")
    with (
        tempfile.TemporaryDirectory() as home,
        real_redis(*options, folder=Path(home), program=Path(sys.argv[1]) if sys.argv[1:] else REDIS_8) as real,
        closing(RawClient(real.port)) as follower,
    ):
        text = json.dumps(record(real, follower, Path(home)))
        (FOLDER / f"{field(real, 'redis_version')[:3]}.json.xz").write_bytes(lzma.compress(text.encode()))
