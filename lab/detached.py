"""`mini up -d`: the supervisor as a process in the background."""

import os
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from durable.real_disk import PRIVATE_FILE, PRIVATE_FOLDER
from lab import control
from tooling.processes.child import POLL_S, our_program, python_path
from tooling.terminal import TYPED_AS, mini


def start(data: Path, arguments: list[str], show: Callable[[str], None], command: str = "up") -> control.Answer | None:
    """Run `mini up`, or another `command` like it, in the background, and `show` its progress until it is ready.

    Returns its list of servers, or None if they did not start.  Raises AlreadyRunning.
    """
    os.close(control.hold(data))  # so that the log of a running `mini up` is not overwritten
    log = data / "logs" / "up.log"
    log.parent.mkdir(PRIVATE_FOLDER, exist_ok=True)
    log.write_text("")
    with control.needing("a private file", data):
        log.chmod(PRIVATE_FILE)  # an error may quote a line of the settings
    with log.open("a") as output, log.open(errors="replace") as progress:
        supervisor = subprocess.Popen(
            our_program("cli.main", command, f"--data={data}", *arguments),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            env=os.environ | {"PYTHONPATH": python_path(), TYPED_AS: mini()},
            start_new_session=True,
        )
        try:
            while supervisor.poll() is None:
                news = progress.read()
                with suppress(control.NotRunning):
                    if (answer := control.ask(data, "ps"))["started"] and answer["pid"] == supervisor.pid:
                        show(news + progress.read())
                        return answer
                show(news)
                time.sleep(POLL_S)
        except BaseException:
            supervisor.terminate()
            raise
        show(progress.read())
    return None
