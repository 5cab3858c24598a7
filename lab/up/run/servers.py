"""The supervisor of a run.  It prints the variables when its servers are ready, and kills them when its input ends."""

import asyncio
import json
import os
import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import uvloop

from lab.up.ports import is_listened_on
from lab.up.project import ProjectError
from lab.up.run.command import FINISHED, say
from lab.up.run.folder import clean_up
from lab.up.run.plan import Wanted, plan_of
from lab.up.supervisor import Supervisor
from lab.up.variables import variables_of
from mini_infra.servers import TABLE

USUAL_PORTS = {row.name: row.port for row in TABLE if row.fixture} | {"sentinel": 26379}
ROUTINE = re.compile(r"(?m)^(The logs: .*|all stopped|.*: (starting|stopping) \.\.\.)$")


class ThrowAway(Supervisor):
    """A lab whose data nobody needs afterwards."""

    async def run(self) -> int:
        loop = asyncio.get_running_loop()

        def end_now() -> None:
            loop.remove_reader(0)
            self.end()

        loop.add_reader(0, end_now)
        self._hurried = True
        return await super().run()

    def end(self) -> None:
        self.lab.ending.set()

    def farewell(self) -> str:
        rows = self.lab.rows()
        say("\n".join(notices(rows, USUAL_PORTS)))
        with suppress(BrokenPipeError):
            os.write(1, json.dumps(variables_of(rows)).encode() + b"\n")
        return ""


def notices(rows: Iterable[Mapping[str, Any]], usual_ports: Mapping[str, int]) -> Iterator[str]:
    """Yield a line for each usual port of these servers on which another program listens."""
    rows = list(rows)
    ours = {port for row in rows for port in (row["port"], *row["other_ports"].values())}
    for role, port in usual_ports.items():
        first = next((row for row in rows if row["role"] == role), None)
        if first and port not in ours and is_listened_on(port):
            yield (
                f"WARNING: another program listens on port {port}, and {first['name']} of this run is on {first['port']}.  "
                f"Tests that have {port} in their code will use that program.\n"
                f"With `--port {first['server']}={port}`, the run has that port or fails."
            )


def main() -> None:
    """Be the supervisor.  The arguments are the folder, and `Wanted` as JSON."""
    folder, wanted = Path(sys.argv[1]), Wanted(**json.loads(sys.argv[2]))
    try:
        plan = plan_of(wanted, say)
        supervisor = ThrowAway(
            folder, plan.servers, wanted.ports, lambda text: say(ROUTINE.sub("", text)), on_offer=lambda: plan.on_offer
        )
        uvloop.run(supervisor.run())
    except (ProjectError, OSError) as error:
        say(str(error))
    finally:
        os.dup2(2, 1)  # this closes the pipe, so that the parent waits for the variables no longer
        os.set_blocking(0, True)
        clean_up(folder, with_command=os.read(0, len(FINISHED)) != FINISHED)  # after `mini down`, the command goes on
