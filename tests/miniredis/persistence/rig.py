"""Logs to replay, and the starts and stops of a server on a simulated disk."""

from durable.real_disk import RealDisk
from miniredis.persistence.aof_encoding import encode
from miniredis.persistence.aof_reader import Replay
from miniredis.process.host import ShutdownOptions
from tests.miniredis.engine_fixtures import Redis
from tests.miniredis.persistence.persistent_engine import started

DEFAULT = ""
YES = "--appendonly yes"


def log_of(*lines):
    return b"".join(
        line.encode() + b"\r\n" if line.startswith("#") else encode(line.encode().split()) for line in lines
    )


def replay(tmp_path, content, *, last=True, increment=True, **settings):
    """Load a log with `content` into a new server."""
    redis = Redis(**settings)
    path = tmp_path / "appendonly.aof.1.incr.aof"
    path.write_bytes(content)
    redis.engine.loading = True
    loaded = Replay(redis.engine, RealDisk(), str(path), last=last, increment=increment)
    for _ in loaded.steps():
        pass
    redis.engine.loading = False
    redis.loaded = loaded
    redis.path = path
    return redis


async def start(disk, arguments=DEFAULT):
    """Kill the server that uses `disk`, if there is one, and start another."""
    disk.crash()
    return await started(disk, arguments=arguments)


def stop(server, save=None):
    assert server.persistence.prepare_stop(ShutdownOptions(save=save))


async def value_at_a_start(disk, arguments=DEFAULT):
    return (await start(disk, arguments)).ask("GET k")
