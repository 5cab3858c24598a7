"""The limit of open files.  Every client and every data file takes one, and the usual soft limit is only 1,024."""

import resource
from contextlib import suppress


def allow_many_files() -> int:
    """Raise the soft limit to the hard one if the system allows it, and return the limit that is in force."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(ValueError, OSError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]
