"""When the lab copies an ACL file, and how an example gets its passwords."""

import os

import pytest

from lab.processes._private_options import hide_options
from lab.up._copies import copy_acl_file
from lab.up.examples import example_servers
from lab.up.project import project_of


def test_the_saved_users_stay_until_the_content_of_the_original_changes(tmp_path):
    original = tmp_path / "original"
    original.write_text("first")
    copy_acl_file(original, tmp_path).write_text("saved")
    original.write_text("first")
    assert copy_acl_file(original, tmp_path).read_text() == "saved"
    original.write_text("second")
    assert copy_acl_file(original, tmp_path).read_text() == "second"


@pytest.mark.parametrize(("saved_after_s", "kept"), [(10, "saved"), (-10, "edited")])
def test_in_an_older_lab_the_newer_acl_file_counts(tmp_path, saved_after_s, kept):
    original = tmp_path / "original"
    original.write_text("edited")
    (tmp_path / "users.acl").write_text("saved")
    os.utime(tmp_path / "users.acl", (0, original.stat().st_ctime + saved_after_s))
    assert copy_acl_file(original, tmp_path).read_text() == kept


def test_an_example_gets_the_projects_login_and_not_as_an_argument(tmp_path):
    project = project_of({"redis": {"settings": {"requirepass": "a/b"}}}, tmp_path / "mini.toml")
    chat = next(server for server in example_servers(project.servers) if server.beside == ("redis",))
    command, variables = hide_options(chat.command(1, tmp_path / "chat-1", redis=[2]))
    assert variables["REDIS_URL"] == "redis://default:a%2Fb@127.0.0.1:2"
    assert "redis:" not in " ".join(command)
