"""The limit of open files.  Every client and every data file takes one, and the usual soft limit is only 1,024."""

import resource
from contextlib import suppress

OPEN_MAX = 10240
"""The highest soft limit that every macOS accepts.  There the hard limit is "unlimited", which it may refuse."""


def allow_many_files() -> int:
    """Raise the soft limit to the hard one if the system allows it, and return the limit that is in force."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for wanted in (max(soft, OPEN_MAX), hard):
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]
