"""Data that a released miniredis left behind opens whole in every later version.

    miniredis_1/    format 1, the first release: a log with its base, and a snapshot; the process was ended by SIGKILL

The data holds every type, keys that expire in the year 2100, bytes that are not text, a transaction, the effects of a script,
and two databases.  Never change these files; a new format adds a folder of its own.
"""

import shutil
from pathlib import Path

import pytest

from tests.miniredis.live_server import live_server

FORMAT_1 = Path(__file__).parent / "miniredis_1"

DIGEST = b"51719f5836a1bc0e81e7219cb32f66cfe0e43c8d"
"""What DEBUG DIGEST said before the process ended: it covers every key, value and database."""

VALUES = {
    ("GET", "number"): b"$2\r\n43\r\n",
    ("GET", b"\x00binary\xff"): b"$4\r\n\xfe\r\n\x00\r\n",
    ("PEXPIRETIME", "greeting"): b":4102444800000\r\n",
    ("LRANGE", "list", "0", "0"): b"*1\r\n$6\r\nitem 1\r\n",
    ("HGET", "hash", "born"): b"$4\r\n1816\r\n",
    ("GET", "scripted"): b"$11\r\nby a script\r\n",
    ("ZSCORE", "scores", "c"): b"$3\r\ninf\r\n",
    ("PFCOUNT", "visitors"): b":1001\r\n",
}


@pytest.mark.parametrize("appendonly", [True, False], ids=["log", "snapshot"])
async def test_the_log_and_the_snapshot_of_format_1_open_whole(tmp_path, appendonly):
    shutil.copytree(FORMAT_1, tmp_path, dirs_exist_ok=True)
    async with live_server(dir=str(tmp_path), appendonly=appendonly, enable_debug_command="yes") as live:
        client = await live.dial()
        client.call("DEBUG", "DIGEST")
        assert await client.line() == b"+" + DIGEST + b"\r\n"
        for request, reply in VALUES.items():
            client.call(*request)
            assert (request, await client.receive(reply)) == (request, reply)
