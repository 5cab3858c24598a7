"""What a server makes of `load_definitions` and of the default user at its start, and what it says about them."""

import json

import pytest

from minirabbit.definitions.transfer import export_definitions
from serving.program import StartError
from tests.minirabbit.live_server import live_server

ANN = {
    "users": [{"name": "ann", "password": "first", "tags": []}],
    "vhosts": [{"name": "/"}],
    "permissions": [{"user": "ann", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
}
JOBS = {"queues": [{"name": "jobs", "vhost": "/"}]}
VARIABLES = {"default_user": "RABBITMQ_DEFAULT_USER", "default_pass": "RABBITMQ_DEFAULT_PASS"}


def written(folder, **documents):
    """Write each document into a file of `folder`, and return the folder's path."""
    folder.mkdir(exist_ok=True)
    for name, document in documents.items():
        (folder / f"{name}.json").write_text(json.dumps(document))
    return str(folder)


async def test_all_files_of_a_folder_are_loaded_together(tmp_path, caplog):
    async with live_server(load_definitions=written(tmp_path, a=JOBS, b=ANN)) as live:
        assert list(live.broker.virtual_hosts["/"].queues) == ["jobs"]
    assert caplog.messages == []


async def test_an_error_names_its_file_and_says_that_the_defaults_are_off(tmp_path):
    with pytest.raises(
        StartError, match=r"a.json: queues\[0\] 'jobs': .* default user and virtual host are not created"
    ):
        async with live_server(load_definitions=written(tmp_path, a=JOBS)):
            pass


@pytest.mark.parametrize(("skip", "passwords"), [(True, ["changed", "second"]), (False, ["first", "second"])])
async def test_unchanged_definitions_may_be_skipped(tmp_path, skip, passwords):
    folder = tmp_path / "files"
    settings = {"dir": str(tmp_path / "data"), "definitions_skip_if_unchanged": skip}
    async with live_server(load_definitions=written(folder, a=ANN), **settings) as live:
        live.broker.put_user("ann", "changed")
        assert export_definitions(live.broker)["global_parameters"] == []
    edited = {**ANN, "users": [{"name": "ann", "password": "second", "tags": []}]}
    for document, password in zip((ANN, edited), passwords, strict=True):
        async with live_server(load_definitions=written(folder, a=document), **settings) as live:
            assert live.broker.users.by_name["ann"].is_right(password)


async def test_definitions_without_users_are_warned_of(tmp_path, caplog):
    async with live_server(load_definitions=written(tmp_path, a={"vhosts": ANN["vhosts"]})):
        assert "Nobody can use this server" in caplog.text


async def test_a_default_user_that_comes_too_late_is_warned_of(tmp_path, caplog):
    settings = {"dir": str(tmp_path), "default_user": "ann", "default_pass": "secret", "where": VARIABLES}
    async with live_server(dir=str(tmp_path)):
        assert caplog.messages == []
    async with live_server(**settings) as live:
        assert "the folder has its users already: default_user (RABBITMQ_DEFAULT_USER)" in caplog.text
        assert "guest can still log in" in caplog.text and "secret" not in caplog.text
        live.broker.put_user("ann", "secret")
    caplog.clear()
    async with live_server(**settings):
        assert caplog.messages == []


async def test_a_reference_that_was_not_replaced_is_warned_of(caplog):
    async with live_server(cluster_name="$(NAME)", where={"cluster_name": "rabbitmq.conf, line 1"}):
        assert "rabbitmq.conf, line 1: $(NAME) in cluster_name was not replaced" in caplog.text
