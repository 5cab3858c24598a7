"""Finds the processes that use a folder, so that a failed start can name them."""

import os
from contextlib import suppress
from pathlib import Path


def holders_of(folder: Path) -> dict[int, str]:
    """Return the name of each other process that uses the folder.  The keys are the pids.

    Such a process has a file in the folder open.  Or it works in the folder and listens on a port, as a Redis does.
    """
    import psutil  # only here, so that `mini up` does not wait for it

    folder = folder.resolve()
    found = {}
    for process in psutil.process_iter():
        with suppress(psutil.Error, OSError):  # the process has ended, or belongs to another user
            has_file = any(Path(file.path).is_relative_to(folder) for file in process.open_files())
            sockets = process.net_connections("tcp") if process.cwd() == str(folder) else ()
            if process.pid != os.getpid() and (has_file or any(each.status == psutil.CONN_LISTEN for each in sockets)):
                found[process.pid] = process.name()
    return found
