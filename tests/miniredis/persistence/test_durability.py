"""What the log says, at a start, about the writes that a crash would lose."""

import errno
import logging

import pytest

from durable.disk import DiskError
from durable.real_disk import RealDisk
from tests.miniredis.live_server import live_server


@pytest.mark.parametrize("is_writable", [True, False])
async def test_a_start_says_that_every_write_is_kept_only_if_it_can_write(is_writable, tmp_path, monkeypatch, caplog):
    def refuse(_disk, path):
        raise DiskError(errno.EROFS, "Read-only file system", path)

    monkeypatch.chdir(tmp_path)
    if not is_writable:
        monkeypatch.setattr(RealDisk, "mkdir", refuse)
    with caplog.at_level(logging.INFO, "miniredis"):
        async with live_server(arguments=""):
            assert ("Every write is kept" in caplog.text) is is_writable
