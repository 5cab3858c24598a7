"""Runs `mini exercise up` for a test."""

import re
import subprocess
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

from tests.waiting import until
from tooling.processes.child import environment, our_program

HEAD = "def high_watermark(leader_end, follower_ends, in_sync):\n"
RIGHT = f"{HEAD}    return min([leader_end] + [follower_ends[each] for each in in_sync])\n"


@contextmanager
def exercise_up(folder):
    """Start three brokers on a right answer in `folder`.  Yield the file, the process, its output, its data and its page."""
    file, output = folder / "high_watermark.py", folder / "output"
    file.write_text(RIGHT)
    command = our_program("cli.main", "exercise", "up", file.name)
    with (
        output.open("w") as sink,
        subprocess.Popen(command, cwd=folder, env=environment(), stdout=sink, stderr=sink) as process,
    ):
        try:
            until(lambda: "Dashboard:" in output.read_text() or process.poll() is not None)
            printed = output.read_text()
            assert process.poll() is None, printed
            data, page = Path(re.search(r"MINI_DATA=(\S+)", printed)[1]), re.search(r"http://\S+", printed)[0]
            yield SimpleNamespace(file=file, process=process, output=output, data=data, page=page)
        finally:
            process.terminate()
