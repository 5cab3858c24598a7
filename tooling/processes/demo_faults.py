"""The file from which a demo backend reads the faults that it plays.

A backend without faults has no such file.  So it can be started and healed on a full disk.
"""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from tooling.processes.whole_files import replace_all

FAULTS = "faults.json"


class Faults(NamedTuple):
    cut: bool = False
    slow_ms: int = 0


def order(faults_by_folder: Mapping[Path, Faults]) -> None:
    """Tell the backends with these folders which faults to play.  On a full disk, none is told.  Raises OSError."""
    files = {folder / FAULTS: faults for folder, faults in faults_by_folder.items()}
    # A backend reads its file for each request, so it must never see a half-written one.
    replace_all({file: json.dumps(faults._asdict()) for file, faults in files.items() if faults != Faults()})
    for file, faults in files.items():
        if faults == Faults():
            file.unlink(missing_ok=True)
