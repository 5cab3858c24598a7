"""The supervisor of a built-in trace.  Its client knows the ports, so it needs none of the advice of `mini run`."""

import sys
from pathlib import Path

from lab.run import servers

from . import supervisor
from .effects import wrap
from .folder import BUILT_IN, Folder


def main() -> None:
    run_folder = Path(sys.argv[1])
    Folder(run_folder).mark(BUILT_IN)
    wrap(servers, "notices", lambda *_: [])
    wrap(servers.ThrowAway, "report_unused", lambda *_: None)
    supervisor.main()
