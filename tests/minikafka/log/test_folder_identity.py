"""Folders that do not belong together are refused before anything is written."""

import pytest

from minikafka.log.folder_identity import FolderError, check_metadata_log, check_together, read_identity
from simulation.disk import SimulatedDisk
from tests.minikafka.log.rig import disk

ONE, TWO = "A" * 21 + "Q", "A" * 21 + "g"


def with_files(*paths: str) -> SimulatedDisk:
    on = disk()
    for path in paths:
        on.mkdir(path.rpartition("/")[0])
        on.open(path, "w").close()
    return on


def refusal(check, *arguments: object) -> str:
    with pytest.raises(FolderError) as refused:
        check(*arguments)
    return str(refused.value)


def test_a_folder_of_kafka_before_3_7_has_no_directory_id():
    on = disk()
    on.mkdir("data")
    file = on.open("data/meta.properties", "w")
    file.append(b"#\n#Fri Dec 18 17:30:00 UTC 2026\nversion=1\nnode.id=1\ncluster.id=ours\n")
    assert read_identity(on, "data", 1) == {"version": "1", "node.id": "1", "cluster.id": "ours"}


def test_an_empty_directory_id_is_refused():
    on = disk()
    on.mkdir("data")
    on.open("data/meta.properties", "w").append(b"version=1\nnode.id=1\ndirectory.id=\n")
    assert refusal(read_identity, on, "data", 1) == "data/meta.properties is damaged: '' is not a valid directory.id"


def test_folders_of_one_cluster_fit_together_with_new_ones():
    metas = {"a": {"directory.id": ONE}, "b": {"directory.id": TWO, "cluster.id": "ours"}, "c": {}, "d": {}}
    assert check_together(metas, "") == check_together(metas, "ours") == "ours"


def test_folders_of_two_clusters_are_refused():
    metas = {"a": {"cluster.id": "ours"}, "b": {"cluster.id": "theirs"}}
    said = "b belongs to cluster theirs, but other folders of log.dirs to ours"
    assert refusal(check_together, metas, "") == said


def test_another_cluster_id_in_the_settings_is_refused():
    said = "a belongs to cluster ours, but the setting cluster.id is theirs"
    assert refusal(check_together, {"a": {"cluster.id": "ours"}}, "theirs") == said


def test_a_copy_of_a_folder_beside_it_is_refused():
    metas = {"a": {"directory.id": ONE}, "b": {"directory.id": ONE}}
    assert refusal(check_together, metas, "").startswith(
        "b and a have the same directory.id: one is a copy of the other"
    )


def test_new_folders_need_no_metadata_log_yet():
    check_metadata_log(disk(), "a/metadata-quorum", False, {"a": {}, "b": {}})


def test_a_controller_that_has_lost_its_metadata_log_bootstraps_no_second_cluster():
    folders = {"new": {}, "a": {"cluster.id": "ours"}}
    said = refusal(check_metadata_log, disk(), "new/metadata-quorum", False, folders)
    assert said.startswith("a belongs to cluster ours, but there is no metadata log in new/metadata-quorum: without it")


def test_a_metadata_log_in_another_folder_is_named():
    on = with_files("a/metadata-quorum/snapshots/x")
    said = refusal(check_metadata_log, on, "new/metadata-quorum", False, {"new": {}, "a": {"cluster.id": "ours"}})
    assert said.endswith("there is one in a/metadata-quorum: set metadata.log.dir to the folder that holds it")


def test_two_metadata_logs_are_refused():
    on = with_files("a/metadata-quorum/snapshots/x")
    said = refusal(check_metadata_log, on, "new/metadata-quorum", True, {"new": {}, "a": {}})
    assert said.startswith("there are two metadata logs, in new/metadata-quorum and in a/metadata-quorum")


def test_the_folder_of_an_apache_kafka_is_told_by_its_metadata_log():
    on = with_files("a/__cluster_metadata-0/00000000000000000000.log")
    said = refusal(check_metadata_log, on, "a/metadata-quorum", False, {"a": {"cluster.id": "theirs"}})
    assert said.endswith("these are the folders of an Apache Kafka, whose metadata log cannot be read here")
