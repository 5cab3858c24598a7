"""What the lab's writes keep of a file that a user has made.  tests/contracts/test_machines_in_a_lab.py fills the disk."""

import errno
import os
from unittest.mock import Mock

import pytest

from tooling.processes.whole_files import read_whole, write_whole


def test_a_rewritten_file_keeps_its_mode_and_its_hard_links(tmp_path):
    file = tmp_path / "lb.toml"
    file.write_text("old")
    file.chmod(0o660)
    (tmp_path / "link").hardlink_to(file)
    write_whole(file, "new")
    assert ((tmp_path / "link").read_text(), file.stat().st_mode & 0o777) == ("new", 0o660)


def test_a_symbolic_link_to_a_missing_file_stays_a_link(tmp_path):
    link = tmp_path / "rules.toml"
    link.symlink_to("mine.toml")
    write_whole(link, "new")
    assert link.is_symlink() and (tmp_path / "mine.toml").read_text() == "new"


def test_a_file_with_the_same_text_keeps_its_bytes(tmp_path):
    file = tmp_path / "lb.toml"
    file.write_bytes(b"# caf\xe9\r\n")
    write_whole(file, read_whole(file))
    assert file.read_bytes() == b"# caf\xe9\r\n"


def test_a_text_is_synced_before_it_gets_its_name_and_after_each_change(tmp_path, monkeypatch):
    file = tmp_path / "kafka.nodes"
    synced = []

    def note(descriptor):
        synced.append((os.fstat(descriptor).st_size, file.exists()))

    monkeypatch.setattr("tooling.processes.whole_files.force_out", note)
    for text in ("3\n", "3\n", "11\n"):
        write_whole(file, text)
    assert synced == [(2, False), (3, True)]


def test_a_file_system_without_fsync_gets_the_text_but_a_full_one_gets_no_file(tmp_path, monkeypatch):
    errors = [OSError(errno.EINVAL, "no fsync"), OSError(errno.ENOSPC, "full")]
    monkeypatch.setattr("tooling.processes.whole_files.force_out", Mock(side_effect=errors))
    write_whole(tmp_path / "lb.toml", "text")
    with pytest.raises(OSError, match=r"rules\.toml"):
        write_whole(tmp_path / "rules.toml", "text")
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {"lb.toml": "text"}
