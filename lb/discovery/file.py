"""Service discovery by a file: another program writes the backends of a pool, and the balancer follows.

    # one backend on each line
    10.0.0.7:8000
    10.0.0.8:8000 weight=3
    10.0.0.9:8000 standby

A file with a mistake changes nothing.  Nor does an empty file, since a crashed writer or a full disk leaves just that.
"""

import logging
from collections.abc import Callable

from ratelimit.config.watched_file import WatchedFile
from serving.documents import FENCE, is_fence, reason_in
from serving.encodings import decode_utf8

from ..config.configuration import Files
from ..config.declaring import keys_of
from ..config.pools import BACKENDS_MAX, BackendSettings
from ..config.values import backend_address

logger = logging.getLogger("lb")

Backends = tuple[BackendSettings, ...]


def read_backends(data: bytes) -> Backends:
    """Return the backends in the content of a file.  Raises ValueError, which names the line."""
    backends = []
    for number, line in enumerate(decode_utf8(data).splitlines(), 1):
        content, _, _comment = line.partition("#")
        words = content.split()
        if not words:
            continue
        try:
            backends.append(read_backend(*words))
        except ValueError as error:
            reason = FENCE if is_fence(line) else reason_in(error)
            raise ValueError(f"line {number}: {reason}") from None

    if not 1 <= len(backends) <= BACKENDS_MAX:
        raise ValueError(f"expected 1 to {BACKENDS_MAX} backends, not {len(backends)}")
    return tuple(backends)


def read_backend(address: str, *options: str) -> BackendSettings:
    """Return the backend that the words of one line describe.  Raises ValueError."""
    weight = None
    for option in options:
        name, _, digits = option.partition("=")
        if name == "weight" and digits.isdecimal():
            weight = keys_of(BackendSettings)["weight"].read(int(digits))
        elif option != "standby":
            raise ValueError(f"expected weight=NUMBER or standby, not {option!r}")
    return BackendSettings(
        address=backend_address(address),
        weight=1 if weight is None else weight,
        standby="standby" in options,
        inherits_weight=weight is None,
    )


class BackendsFile(WatchedFile):
    """A file of backends that is followed.  `found` is called with the backends of each good version."""

    def __init__(self, path: str, files: Files, now_ms: Callable[[], int], found: Callable[[Backends], None]) -> None:
        super().__init__(path, now_ms, files.signature)
        self._files = files
        self._found = found
        self._unread = True  # the file may have changed since the configuration was read

    def reload(self) -> bool:
        """Read the file, and return whether it is good.  A mistake is logged once for each version."""
        changed = self.note_version()
        try:
            backends = read_backends(self._files.read(self.path))
        except (OSError, ValueError) as error:
            self._unread = isinstance(error, OSError)
            if changed:
                logger.error("The old backends stay, since %s cannot be used: %s", self.path, error)
            return False
        self._unread = False
        self._found(backends)
        return True
