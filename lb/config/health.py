"""The settings of a pool's health checks in lb.toml: `check` and `ejection`.  Times are in seconds."""

from dataclasses import dataclass

from ratelimit.config.toml_reading import number, truth

from .declaring import STREAMS, key
from .values import authority, duration, matching, real, statuses, utf8

COUNT = number(1, 1000)
TARGET = matching(r"/[!-~]*", 'a path such as "/health"')
SERVICE = matching(r"[!-~]{0,127}", 'a name such as "shop.Orders", of at most 127 characters')


@dataclass(frozen=True, slots=True, kw_only=True)
class Check:
    """Active health checks: health/checks.py."""

    path: str | None = key(TARGET, None, "What to GET.  Without it a check only opens a TCP connection.")
    grpc: bool = key(truth, False, "Calls grpc.health.v1 in place of a GET, and expects SERVING.", STREAMS)
    service: str = key(SERVICE, "", "The service that this call asks about, if not the whole server.", STREAMS)
    host: bytes | None = key(authority, None, "The Host field, if it is not the backend's address.")
    port: int | None = key(number(1, 65535), None, "The port to ask, if it is not the backend's own.")
    status: frozenset[int] = key(statuses, ["2xx", "3xx"], "The statuses that pass.")
    body: bytes = key(utf8, "", "A text that must occur in the first 64 KB of the answer.")
    interval: float = key(duration, "2s", "The time from the start of one check to the start of the next.")
    timeout: float = key(duration, "1s", "The time for one whole check.")
    rise: int = key(COUNT, 2, "This many passes in a row bring a backend up.")
    fall: int = key(COUNT, 3, "This many failures in a row bring it down.")
    jitter: float = key(real(0, 0.9), 0.1, "An interval is shorter by up to this share, at random.")

    @property
    def sends_request(self) -> bool:
        """Whether a probe needs a response, and not only a connection."""
        return self.path is not None or self.grpc


@dataclass(frozen=True, slots=True, kw_only=True)
class EjectionSettings:
    """Passive health checks: health/ejection.py."""

    failures: int = key(number(0, 1000), 1, "This many failed connections in a row eject a backend; 0 never does.")
    time: float = key(duration, "10s", "The length of the first ejection.  Each repetition adds as much.")
    max_time: float = key(duration, "1m", "Repetitions do not lengthen an ejection beyond this.")
