"""Runs a contract for each row of the table of servers, so that a new server cannot skip it."""

import pytest

from mini_infra.servers import TABLE

REQUIRED = {"lb": {"backend": "127.0.0.1:1"}}
"""The settings without which a server does not start."""

each_server = pytest.mark.parametrize("row", [row for row in TABLE if row.fixture], ids=lambda row: row.name)


def started(row, settings):
    """Return the context manager that runs the server of `row` with these settings."""
    return row.fixture({**REQUIRED.get(row.name, {}), **settings})
