"""Takes passwords out of the process list, in which every user of a machine can read a program's arguments.

    mini redis start --port 6380 --requirepass x           the command
    mini redis start --port 6380 --requirepass (secret)    what `ps` shows from then on

The password is still visible while Python starts, and always outside Linux, so a file is the safer place for it.
"""

import os
import sys
from collections.abc import Callable, Sequence
from itertools import takewhile

from serving.config import Given
from serving.system import KEEP_ENVIRONMENT, LINUX


def hide_secret_arguments(arguments: Sequence[Given], is_secret: Callable[[str], bool]) -> None:
    """Rewrite the title of this process, if its command line names a secret option."""
    if not LINUX:  # on macOS, the mere presence of setproctitle can crash the forked workers of Celery and RQ
        return
    secret_names = {given.name for given in arguments if is_secret(given.name)}
    command_line = " ".join(sys.orig_argv).lower()
    if not any(name.lower() in command_line for name in secret_names):  # the lab passes its options in another way
        return

    title = list(takewhile(lambda word: not word.startswith("--"), sys.orig_argv))
    for given in arguments:
        title.append(f"--{given.name}")
        title += ["(secret)"] if given.name in secret_names else given.words
    _set_title(" ".join(title))


def _set_title(title: str) -> None:
    """Change the command line that `ps` shows, and keep the name and the environment by which tools find a process."""
    os.environ.update(KEEP_ENVIRONMENT)
    import setproctitle  # only now: most servers have nothing to hide

    name = setproctitle.getthreadtitle()
    setproctitle.setproctitle(title.encode(errors="replace").decode())
    setproctitle.setthreadtitle(name)
