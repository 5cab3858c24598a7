"""The manual's steps of backup and restore work, for each server that stores data and for the folder of `mini up`."""

import re
import shutil
import subprocess

import httpx
import pytest
import redis
from confluent_kafka import Producer

from mini_infra import PARTS
from tests.contracts.each_server import ROWS, cases_of
from tests.released.stores import STORES, TIMEOUT_S, lab_in, ports_of
from tests.waiting import until
from tooling.processes.peer import running
from tooling.processes.redis import mini_redis_command, redis_answers, tool

PAGES = (PARTS / "docs/backups.md").read_text() + (PARTS / "docs/miniredis.md").read_text()
STEPS = dict(re.findall(r"<!-- step: (.*) -->\n```\n([^`]*)```", PAGES))


def do(step, folder):
    """Run a step of the page in the folder that holds `data`."""
    subprocess.run(["sh", "-ec", STEPS[step]], cwd=folder, check=True)


@pytest.mark.processes
@pytest.mark.parametrize("name", [row.name for row in ROWS if cases_of(row, "FOLDERS")])
def test_a_backup_is_restored_and_a_copy_runs_beside_its_original(name):
    kind, write, read, content = STORES[name]
    with kind() as server, kind() as copy:
        home = server.folder.parent
        write(*ports_of(server))
        server.stop()
        do("back up", home)
        shutil.rmtree(server.folder)
        server.folder.mkdir()
        server.restart()  # with an empty folder, which the restored one must not be mixed with
        server.stop()
        do("restore", home)
        do("copy", home)

        copy.kill()
        shutil.rmtree(copy.folder)
        shutil.move(home / "copy/data", copy.folder)
        for each in (server, copy):
            each.restart()
            assert read(*ports_of(each)) == content


@pytest.mark.processes
@pytest.mark.parametrize(
    ("restore", "flags"),
    [("restore Redis", ""), ("restore Redis", "--appendonly yes"), ("restore Redis under a supervisor", "")],
)
def test_a_snapshot_of_a_running_redis_is_restored(restore, flags):
    def command(port, folder):
        options = f"--port {port} --dir {folder} --repl-diskless-sync-delay 0 {flags}"
        return mini_redis_command(*options.split())

    def do_with_redis_cli(step):
        script = STEPS[step].replace("redis-cli", f"{tool('redis-cli')} -p {server.port}")
        subprocess.run(["sh", "-ec", script], cwd=server.directory, check=True)

    with running("redis", command, redis_answers) as server, redis.Redis(port=server.port) as client:
        client.set("k", "backed up")
        do_with_redis_cli("back up Redis")
        for _ in range(3):  # what one restore leaves must not be in the way of the next
            client.set("k", "bad")
            do_with_redis_cli(restore)
            until(lambda: not server.child.running)
            server.restart()
            assert client.get("k") == b"backed up"


@pytest.mark.processes
def test_a_restored_lab_and_its_copy_have_the_data_and_stay_apart(tmp_path):
    """The backup is that of release 0.2.0, so this also shows that its clusters open whole on other ports."""
    subprocess.run(
        ["tar", "--no-same-owner", "-xf", PARTS / "tests/released/folders_4cbee93/up.tar.xz"], cwd=tmp_path, check=True
    )
    for step in ("back up", "restore", "copy"):
        do(step, tmp_path)
    with lab_in(tmp_path) as original, lab_in(tmp_path / "copy") as copy:
        for name, (_, _, read, content) in STORES.items():
            assert read(*copy[name]) == content
        add_to_clusters(copy)
        for name, (_, _, read, content) in STORES.items():
            assert read(*original[name]) == content


def add_to_clusters(ports):
    """Write to the two servers whose nodes know the addresses of other nodes."""
    url = f"http://127.0.0.1:{ports['kv'][0]}/buckets/plain/keys/new"
    httpx.put(url, content="new", headers={"Content-Type": "text/plain"}, timeout=TIMEOUT_S).raise_for_status()
    producer, errors = Producer({"bootstrap.servers": f"127.0.0.1:{ports['kafka'][0]}"}), []
    producer.produce("orders", "new", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(TIMEOUT_S) == 0 and errors == [None]
