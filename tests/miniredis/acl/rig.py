"""A user with rules, and a server that reads its users from a file."""

from miniredis.process.machine import Machine
from miniredis.settings.options import OPTIONS
from serving.program import include_files
from serving.readers import read_arguments, read_redis_conf
from tests.miniredis.engine_fixtures import Redis

NO_KEY = "NOPERM No permissions to access a key"


def alice(redis, rules="+@all ~* &*"):
    client = redis.connect()
    assert (redis.ask(f"ACL SETUSER alice on >pw {rules}"), redis.ask("AUTH alice pw", client=client)) == ("OK", "OK")
    return client


def server_of(path, *arguments):
    """Return an engine that has started in the folder of the configuration file at `path`."""
    overrides = read_arguments(arguments).given
    lines = read_redis_conf(path.read_text(), include=lambda name: include_files(str(path.parent / name)))
    loaded = OPTIONS.load(lines, overrides)
    redis = Redis(arguments="", user=loaded.user, requirepass=loaded.requirepass, aclfile=loaded.aclfile)
    redis.engine.host = Machine(redis.engine.settings, str(path), lambda options: False, str(path.parent), overrides)
    if loaded.aclfile:
        redis.engine.acl.load_file()
    return redis
