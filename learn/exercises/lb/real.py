"""The faults of the balancer's exercises on real processes.  The lab's traffic asks three demo backends for pages."""

from typing import TYPE_CHECKING, Any

from chaos.frame import Violated
from tooling.status import lb

if TYPE_CHECKING:
    from ..real_lab import RealLab

SLOW_MS = 150
REQUESTS = 30


def backends_of(lab: RealLab) -> list[dict[str, Any]]:
    """Return the rows of `mini lb status` for demo-1, demo-2 and demo-3."""
    status = lb.read([f"127.0.0.1:{lab.nodes()[0]['other_ports']['admin']}"], timeout_s=30)
    return sorted(status["pools"][0]["backends"], key=lambda row: int(row["address"].rpartition(":")[2]))


async def backend_falls_silent(lab: RealLab) -> None:
    """Let a backend accept connections and answer nothing, which only a health check can find.  Then let it recover."""
    await lab.do("cut", "demo-2")
    await lab.until("the silent backend to be down", lambda: backends_of(lab)[1]["state"] == "down")
    await lab.served()
    await lab.do("heal")
    await lab.until("the backend to be up again", lambda: backends_of(lab)[1]["state"] == "up")


async def backend_is_slow(lab: RealLab) -> None:
    """Make one backend slow.  The clients must be served, and both other backends must take part in that."""
    await lab.do("slow", "demo-2", delay_ms=SLOW_MS)
    before = [row["requests"] for row in backends_of(lab)]
    await lab.served(REQUESTS)
    counts = [row["requests"] - earlier for row, earlier in zip(backends_of(lab), before, strict=True)]
    lab.say(f"Meanwhile demo-1, demo-2 and demo-3 have got {counts[0]}, {counts[1]} and {counts[2]} requests.")
    if not counts[0] or not counts[2]:
        raise Violated("A healthy backend has got no request.")
