"""Tests of single safety rules.  Each runs in virtual time: once on the file as it is, and once for each planted bug."""

import asyncio
import os
import stat
import sys
from pathlib import Path
from types import ModuleType

import pytest

from simulation.world import World

FOLDER = Path(__file__).parents[3] / "learn/nano"


def fails_without(server, **bugs):
    """Decorate `async def test(nano, folder)`.  A bug is a piece of the server's source and its replacement.

    `nano` is the server's module.  `nano.synced` lists the size that a file had at each fsync, and "folder" for a folder.
    """

    def decorate(check):
        @pytest.mark.parametrize("without", ["nothing", *bugs])
        def test(without, tmp_path, monkeypatch):
            source = (path := FOLDER / f"nano_{server}.py").read_text()
            if without in bugs:
                assert source.count(bugs[without][0]) == 1
                source = source.replace(*bugs[without])
            monkeypatch.setitem(sys.modules, "nano", nano := ModuleType("nano"))
            exec(compile(source, path, "exec"), vars(nano))
            nano.synced = []
            monkeypatch.setattr(os, "fsync", lambda file: nano.synced.append(size_or_folder(file)))

            async def on_host():
                now = nano.monotonic = asyncio.get_running_loop().time
                nano.now_ms = lambda: int(1000 * now())
                if without in bugs:
                    with pytest.raises(AssertionError):
                        await check(nano, tmp_path)
                else:
                    await check(nano, tmp_path)

            async def scenario(world):
                world.start("host", lambda _: asyncio.Event().wait())
                await world.spawn("host", on_host())

            World(1).run(scenario)

        return test

    return decorate


def size_or_folder(file):
    status = os.fstat(file if isinstance(file, int) else file.fileno())
    return "folder" if stat.S_ISDIR(status.st_mode) else status.st_size


async def started(coroutine):
    """Return a task that has run until it waits."""
    task = asyncio.create_task(coroutine)
    await asyncio.sleep(0.001)
    return task


def subfolder(folder, name):
    (folder / str(name)).mkdir(exist_ok=True)
    return folder / str(name)
