"""A broker changes only the files that it has made, even if `log.dirs` names a directory that is in use."""

import pytest

from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.topics import DeleteTopicsRequest
from simulation.disk import SimulatedDisk
from tests.minikafka.log.rig import sweep
from tests.minikafka.rig import restart
from tests.minikafka.simulated_nodes import Nodes, in_world
from tests.waiting import eventually

LOOK_ALIKES = ["1.log.swap", "20240105.log", "7.snapshot", "a.cleaned", "config.new", "db.snapshot", "users.deleted"]


def put_files(disk: SimulatedDisk, folder: str) -> None:
    disk.mkdir(folder)
    for name in LOOK_ALIKES:
        file = disk.open(f"{folder}/{name}", "w")
        file.append(b"mine")
        file.close()


def users_files(disk: SimulatedDisk, folder: str) -> list[str]:
    return sorted(name for name in disk.listdir(folder) if disk.read(f"{folder}/{name}") == b"mine")


def test_a_start_leaves_the_folders_of_others_alone():
    async def story(nodes: Nodes) -> None:
        await nodes.stop()
        disk = nodes.disk()
        folders = ["data/release-1", f"data/release-1.{'0' * 32}-delete"]
        for folder in folders:
            put_files(disk, folder)
        disk.mkdir("data/empty-1")
        await restart(nodes, 1)
        sweep(nodes.node[1].folders)
        assert [sorted(disk.listdir(folder)) for folder in folders] == [LOOK_ALIKES, LOOK_ALIKES]
        assert disk.listdir("data/empty-1") == []

    in_world(story)


@pytest.mark.parametrize("is_file", [False, True])
def test_a_new_topic_does_not_take_a_name_that_is_in_use(is_file, caplog):
    async def story(nodes: Nodes) -> list[int]:
        disk = nodes.disk()
        if is_file:
            disk.open("data/release-1", "w").close()
        else:
            put_files(disk, "data/release-1")
        client = await nodes.connect()
        await client.create("release", partitions=2)
        errors = [(await client.produce("release", b"x", index=index)).error_code for index in range(2)]
        assert is_file or sorted(disk.listdir("data/release-1")) == LOOK_ALIKES
        return errors

    assert in_world(story) == [ErrorCode.NONE, ErrorCode.KAFKA_STORAGE_ERROR]
    assert "data/release-1 exists, and is no log" in caplog.text


def test_a_new_log_goes_to_a_log_directory_in_which_its_name_is_free():
    async def story(nodes: Nodes) -> int:
        put_files(nodes.disk(), "one/release-0")
        client = await nodes.connect()
        await client.create("release")
        assert sorted(nodes.disk().listdir("one/release-0")) == LOOK_ALIKES
        return (await client.produce("release", b"x")).error_code

    assert in_world(story, log_dirs="one,two") == ErrorCode.NONE


def test_the_files_of_others_in_the_folder_of_a_log_outlast_a_crash_and_the_topic():
    async def story(nodes: Nodes) -> None:
        disk = nodes.disk()
        client = await nodes.connect()
        await client.create("orders", file_delete_delay_ms="0")
        await client.produce("orders", b"x")
        put_files(disk, "data/orders-0")
        await nodes.kill()
        await restart(nodes, 1)
        client = await nodes.connect()
        assert (await client.produce("orders", b"y")).base_offset == 1
        assert users_files(disk, "data/orders-0") == LOOK_ALIKES

        await client.ask(DeleteTopicsRequest(topic_names=["orders"], timeout_ms=10_000), 5)
        (folder,) = (name for name in disk.listdir("data") if name.startswith("orders"))
        await eventually(lambda: sorted(disk.listdir(f"data/{folder}")) == LOOK_ALIKES)

    in_world(story)
