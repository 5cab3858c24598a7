"""The link between a server and its clients, which a test can delay, cut and reset, as with Toxiproxy.

client ──▶ the server's `address` ── relay (network.py) ──▶ another port, to which the server has moved
"""

from collections.abc import Callable

DELAY_MS_MAX = 600_000


def checked_delay(delay_ms: float) -> float:
    """Return `delay_ms`.  Raises ValueError if it is no number of milliseconds that a relay accepts."""
    if not (isinstance(delay_ms, int | float) and 0 <= delay_ms <= DELAY_MS_MAX):
        raise ValueError(f"delay_ms must be a number from 0 to {DELAY_MS_MAX}, but it is {delay_ms!r}")
    return delay_ms


class Link:
    """The faults of one server's link to its clients.  A delay or a cut lasts until `heal`, also across restarts."""

    def __init__(self, node: str, ask: Callable[..., object]) -> None:
        self._node = node
        self._ask = ask

    def slow(self, delay_ms: float) -> None:
        """Delay all bytes in each direction, so that a response comes twice that much later.  Raises ValueError."""
        self._ask("delay", self._node, checked_delay(delay_ms))

    def partition(self) -> None:
        """Let no byte pass.  Connections stay open, so clients notice it only by their timeouts."""
        self._ask("relay", self._node, "hold")

    def reset(self) -> None:
        """End all open connections with a TCP reset.  The bytes on their way are lost, and new connections work."""
        self._ask("relay", self._node, "cut", "heal")

    def heal(self) -> None:
        """End the delay and the cut.  The bytes that the cut has held arrive now."""
        self.slow(0)
        self._ask("relay", self._node, "release")
