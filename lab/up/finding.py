"""Finds the lab of the user's project, so that commands reach its servers and nobody else's.

As git finds its repository, the search begins in the current folder and goes upwards.
"""

import os
from pathlib import Path
from typing import Any

from lab.up import control

DATA = "data"
PATIENCE_S = 3.0


def running_lab() -> Path | None:
    """Return the data folder of the nearest running lab, or None.  If MINI_DATA is set, only that folder counts."""
    here = Path.cwd()
    named = os.environ.get("MINI_DATA")
    candidates = [here / named] if named else [folder / DATA for folder in (here, *here.parents)]
    return next((data for data in candidates if control.is_held(data)), None)


def nodes_of(data: Path, server: str) -> list[dict[str, Any]]:
    """Return the rows of `mini ps --json` for one server of a lab, its running nodes first.  Raises NotRunning."""
    rows = [row for row in control.ask(data, "ps", patience_s=PATIENCE_S)["servers"] if row["server"] == server]
    return sorted(rows, key=lambda row: row["state"] != "running")
