"""A project folder in which a test types commands of `mini`, and a dashboard without real servers."""

from types import SimpleNamespace

import aiohttp
import pytest

from lab.control import LOCK
from lab.dashboard import feed, readers
from lab.dashboard.address import serving_page
from tests.lab.rig import ROWS
from tests.terminal import Terminal


@pytest.fixture
def mini(tmp_path, monkeypatch):
    """A terminal in an empty folder.  The labs below that folder are stopped afterwards."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("MINI_DATA", raising=False)
    terminal = Terminal()
    yield terminal
    for lock in tmp_path.rglob("lab.lock"):
        terminal.run(f"down --data {lock.parent}")


@pytest.fixture
async def page(tmp_path, monkeypatch):
    """A page before a supervisor that only notes what it is asked, and servers that only count their readings."""
    page = SimpleNamespace(asked=[], readings=[])

    async def act(action, name, **more):
        if action != "ps" and name != "status":
            page.asked.append((action, name, more))
        return {"ok": True, "text": "done", "servers": ROWS, "traffic": {"name": None}}

    for row in ROWS:
        monkeypatch.setitem(readers.READERS, row["server"], lambda rows, _: page.readings.append(rows) or {"keys": 1})
    monkeypatch.setattr(feed, "TICK_S", 0.01)
    monkeypatch.setattr(feed, "FIRST_VIEW_S", 0.01)
    (tmp_path / "logs").mkdir()
    (tmp_path / LOCK).touch()
    async with serving_page(tmp_path, act, 0) as page.address, aiohttp.ClientSession() as page.client:
        yield page
