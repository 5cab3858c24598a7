"""The fixtures' launcher, with a thread in each server that counts what the process holds.

A test sends the name of a method of `Census` to the socket `census` beside the server's folder, and gets a line of JSON.
The garbage collector runs only during a count.  So the results do not depend on its thresholds, and show what waits for it.
"""

import asyncio
import functools
import gc
import json
import os
import pickle
import re
import select
import socket
import stat
import sys
import threading
import tracemalloc
from collections import Counter
from contextlib import ExitStack, suppress
from importlib import import_module
from pathlib import Path

from mini_infra.testing.launcher import launch
from serving import garbage
from tooling.processes.forker import preload

USUAL_THRESHOLDS = gc.get_threshold()
CACHE = type(functools.lru_cache(print))


def open_files():
    """Return the mode of each open file, by its descriptor."""
    modes = {}
    for descriptor in map(int, os.listdir("/dev/fd")):
        with suppress(OSError):  # the listing's own descriptor is closed already
            modes[descriptor] = os.fstat(descriptor).st_mode
    return modes


def by_type(objects):
    return Counter(type(each).__name__ for each in objects)


class Census:
    """Its methods run on the server's loop, between two callbacks."""

    def __init__(self):
        gc.unfreeze()
        objects = gc.get_objects()
        self.loop = next(each for each in objects if isinstance(each, asyncio.AbstractEventLoop) and each.is_running())
        self._caches = set()
        self._note_caches(objects)
        gc.freeze()

    def _note_caches(self, objects):
        self._caches.update(each for each in objects if type(each) is CACHE and each.cache_parameters()["maxsize"])

    def begin(self):
        """Leave the objects that exist now out of the later counts, which makes those quick."""
        gc.disable()
        gc.collect()
        self._note_caches(gc.get_objects())
        gc.freeze()
        tracemalloc.start()

    def origins(self):
        """Return the lines that have allocated most of the blocks that are left since `begin`."""
        lines = sorted(tracemalloc.take_snapshot().statistics("lineno"), key=lambda line: -line.count)
        return [f"{line.count} from {line.traceback}" for line in lines[:6]]

    def end(self):
        tracemalloc.stop()

    def has_read_all(self):
        """Return whether no socket has a connection to accept, bytes to read, or an end that was not noticed."""
        sockets = select.poll()
        for descriptor, mode in open_files().items():
            if stat.S_ISSOCK(mode):
                sockets.register(descriptor, select.POLLIN)
        return not any(events & select.POLLIN for _, events in sockets.poll(0))

    def count(self):
        """Return what waits for the collector, and what is left after a collection."""
        bytes_before, _ = tracemalloc.get_traced_memory()
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        gc.set_debug(0)
        in_cycles = dict(by_type(each for each in gc.garbage if type(each).__module__ != "builtins").most_common(5))
        gc.garbage.clear()
        gc.collect()
        bytes_after, _ = tracemalloc.get_traced_memory()

        # Caches that have a bound may keep what they like.
        for cache in self._caches:
            cache.cache_clear()
        re.purge()
        (getattr(sys, "_clear_internal_caches", None) or sys._clear_type_cache)()
        gc.collect()
        return {
            "bytes_in_cycles": bytes_before - bytes_after,
            "objects_in_cycles": in_cycles,
            "collects_seldom": gc.get_threshold() != USUAL_THRESHOLDS,
            "counted_as_ended": garbage._ended if garbage._least_blocks else 0,
            "blocks": sys.getallocatedblocks(),
            "bytes": tracemalloc.get_traced_memory()[0],
            "files": len(open_files()),
            "objects": by_type(gc.get_objects()),
        }


def answer(listening):
    """Serve the test, which connects once the server is ready."""

    async def call(name):
        return json.dumps(getattr(census, name)()).encode() + b"\n"

    connection, _ = listening.accept()
    census = Census()
    for line in connection.makefile():
        connection.sendall(asyncio.run_coroutine_threadsafe(call(line.strip()), census.loop).result())


def counted(main, arguments):
    """Run a server with its census.  The last argument is its ready file."""
    root = Path(arguments[-1]).parent
    (root / "census").unlink(missing_ok=True)
    garbage.COUNTED_AT_ONCE = sys.maxsize  # so the server never collects, and never resets its count
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(root / "census"))
        listening.listen()
        threading.Thread(target=answer, args=(listening,), daemon=True).start()
        return main(arguments)


if __name__ == "__main__":
    owner, planted, package, *preloaded = sys.argv[1:]
    preload((f"{package}.main", "uvloop", *preloaded))
    with ExitStack() as bugs:
        for change in pickle.loads(Path(planted).read_bytes()):
            bugs.enter_context(change.applied())
        launch(functools.partial(counted, import_module(f"{package}.main").main), package, int(owner))
