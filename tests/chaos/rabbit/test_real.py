"""minirabbit as `mini up` starts it: what it tells a newcomer to type must work on an empty broker."""

import asyncio
import shlex

import pytest
from click.testing import CliRunner

from cli.main import main
from lab.servers import SERVERS
from tests.lab.rig import lab


def typed(line):
    """What a command line of `mini` prints."""
    program, *words = shlex.split(line)
    assert program == "mini"
    result = CliRunner().invoke(main, words)
    assert result.exit_code == 0, result.output
    return result.output


@pytest.mark.processes
async def test_the_first_command_and_the_page_work(tmp_path):
    rabbit = next(server for server in SERVERS if server.name == "rabbit")
    async with lab(tmp_path, rabbit, ports={"rabbit": 0}) as (supervisor, _):
        command, page = supervisor.members["rabbit"].row()["connect"].split("   page for guest, guest: ")
        await asyncio.to_thread(typed, command)
        api = page.replace("://", "://guest:guest@")
        queues = (await asyncio.to_thread(typed, f"mini rabbit queues --api {api}")).splitlines()
    assert [line.split()[:5] for line in queues[1:]] == [["/", "greetings", "classic", "1", "0"]]
