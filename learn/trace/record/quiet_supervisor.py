"""The supervisor of a built-in trace.  Its client knows the ports, so it needs none of the advice of `mini run`."""

from lab.up.run import servers

from . import supervisor
from .effects import wrap


def main() -> None:
    wrap(servers, "notices", lambda *_: [])
    wrap(servers.ThrowAway, "report_unused", lambda *_: None)
    supervisor.main()
