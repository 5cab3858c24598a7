"""The `redis-server` of `mini run --redis-server`: miniredis, for test suites that start their own Redis.

Only here `daemonize yes` has an effect, because only here somebody ends the daemon: the run does (lab/run/folder.py).
"""

import os
import sys
import time
from contextlib import suppress

import psutil

from cli.redis import server_of
from mini_infra.fast_settings import REDIS_SERVER_DEFAULTS
from miniredis import REDIS_VERSION
from miniredis.settings.options import OPTIONS
from miniredis.settings.typed_settings import RedisSettings


def act_as_redis_server(settings: RedisSettings) -> bool:
    """Take the defaults of redis-server, which the suite expects, and `daemonize`.  Return whether this is now a daemon."""
    if settings.table is OPTIONS:  # a sentinel has another table, and stores no data
        settings.set({name: value for name, value in REDIS_SERVER_DEFAULTS.items() if name not in settings.where})
    return daemonize(settings)


def daemonize(settings: RedisSettings) -> bool:
    """Go on in the background if the settings say so.  The caller's process exits as soon as the server listens."""
    if not settings.daemonize:
        return False
    if child := os.fork():
        while True:
            ended_pid, wait_status = os.waitpid(child, os.WNOHANG)
            if ended_pid:
                break
            with suppress(psutil.Error):
                if any(each.laddr and not each.raddr for each in psutil.Process(child).net_connections("all")):
                    os._exit(0)
            time.sleep(0.01)
        print("miniredis: the server did not start; its logfile says why", file=sys.stderr, flush=True)
        os._exit(os.waitstatus_to_exitcode(wait_status))

    os.setsid()
    with open(os.devnull, "r+b") as nothing:  # a caller that reads our output waits until it is closed
        for standard in (0, 1, 2):
            os.dup2(nothing.fileno(), standard)
    return True


def main(arguments: list[str]) -> int:
    if arguments[:1] in (["-v"], ["--version"]):  # test libraries look for `v=`
        print(f"Redis server v={REDIS_VERSION} sha=00000000:0 malloc=python bits=64 build=miniredis")
        return 0
    server, words = server_of(arguments)
    return int(server.main(words, act_as_redis_server))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
