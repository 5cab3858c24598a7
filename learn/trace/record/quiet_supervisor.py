"""The supervisor of a built-in trace.  Its client knows the ports, so another program on a usual one needs no warning."""

from lab.up.run import servers

from . import supervisor
from .effects import wrap


def main() -> None:
    wrap(servers, "notices", lambda *_: [])
    supervisor.main()
