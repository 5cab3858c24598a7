"""Our own client commands tell the truth while a node fails.  cli/README.md has the five rules.

Each row types a command in a real lab under one condition, and then reads the truth with a real client.  A usual run plays
the rows that are marked for CI, and `make test-thorough` plays all.
"""

from importlib import import_module

import pytest

from cli.main import WORDS
from cli.words import SERVERS
from tests.contracts.commands.lab import running_lab
from tests.effort import THOROUGH
from tests.systems import only_linux

FILES = {server: import_module(f"tests.contracts.commands.{server}") for server in SERVERS}
PLAYED = [
    pytest.param(server, row, id=f"{server}: {row.play.__name__}")
    for server, file in FILES.items()
    for row in file.ROWS
    if row.in_ci or THOROUGH
]


@pytest.mark.parametrize("server", SERVERS)
def test_each_subcommand_has_a_row_or_a_reason(server):
    with_rows = {command for row in FILES[server].ROWS for command in row.commands}
    assert sorted([*with_rows, *FILES[server].EXEMPT]) == sorted(WORDS[server].load().list_commands(None))
    assert all(FILES[server].EXEMPT.values())


@pytest.fixture(scope="module")
def lab(request, tmp_path_factory):
    """One lab for all rows of a server."""
    file = FILES[request.param]
    with running_lab(tmp_path_factory.mktemp(request.param), file.SERVERS, getattr(file, "PROJECT", "")) as running:
        yield running


@only_linux
@pytest.mark.processes
@pytest.mark.parametrize(("lab", "row"), PLAYED, indirect=["lab"], scope="module")  # or each row would get a new lab
def test_a_command_tells_the_truth(lab, row):
    lab.recover()
    try:
        row.play(lab)
    finally:
        lab.close_commands()
