"""The former names of lb that nothing of ours needs any more."""

import errno

from lb.backend import reason_of

NO_ROUTE = (errno.EHOSTUNREACH, errno.EHOSTDOWN, errno.ENETUNREACH)
UNREACHABLE_REASONS = {reason_of(TimeoutError())} | {reason_of(OSError(code, "")) for code in NO_ROUTE}
"""What a probe returns after an error that `means_unreachable`."""


def means_unreachable(error: Exception) -> bool:
    """Return whether the error of a connect shows that the host has not answered."""
    has_no_route = isinstance(error, OSError) and error.errno in NO_ROUTE
    return has_no_route or isinstance(error, TimeoutError)
