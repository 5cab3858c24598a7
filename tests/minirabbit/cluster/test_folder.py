"""The folder of a member: what it remembers, and whose folders it refuses."""

import json
import shutil
import stat
from contextlib import closing

import pytest

from durable.real_disk import RealDisk
from minirabbit.cluster.folder import MemberFile
from minirabbit.starting import CannotStart, open_folder
from raft.membership import Membership
from raft.storage import Store
from tests.minirabbit.settings.rig import load


def settings_of(folder, name="a", names="abc"):
    members = ",".join(f"{each}=localhost:{port}" for port, each in enumerate(names, 1))
    return load(f"cluster = {members}\nnode-name = {name}\ndir = {folder}")


def opened(folder, **whose):
    member = MemberFile(RealDisk(), settings_of(folder, **whose))
    member.lock.close()
    return member


def found_log(folder):
    with closing(Store(RealDisk(), f"{folder}/raft")) as store:
        if store.group(0).is_new:
            store.group(0).bootstrap(Membership.of(1, 2, 3))


@pytest.fixture
def folder(tmp_path):
    """The folder of member a, which votes in cluster x."""
    member = opened(tmp_path)
    found_log(tmp_path)
    member.save(cluster_id="x")
    member.save(may_vote=True)
    return tmp_path


def test_a_new_folder_is_private_and_may_not_vote(tmp_path):
    member = opened(tmp_path / "new")
    assert (member.cluster_id, member.may_vote) == ("", False)
    assert stat.S_IMODE((tmp_path / "new").stat().st_mode) == 0o700


def test_what_was_saved_is_found_again_whatever_the_addresses_are(folder):
    member = opened(folder, names="cab")
    assert (member.cluster_id, member.may_vote) == ("x", True)


@pytest.mark.parametrize("part", ["raft", "raft/journal", "raft/snapshots"])
def test_a_lost_log_costs_the_vote_even_after_a_new_log_was_begun(folder, part):
    shutil.rmtree(folder / part)
    assert not opened(folder).may_vote
    found_log(folder)
    assert (opened(folder).cluster_id, opened(folder).may_vote) == ("x", False)


def test_the_folder_of_another_member_or_of_other_members_is_refused(folder):
    with pytest.raises(CannotStart, match="it belongs to the member 'a', not to 'b'"):
        opened(folder, name="b")
    with pytest.raises(CannotStart, match="Members cannot be changed"):
        opened(folder, names="abcde")
    assert opened(folder).may_vote


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (None, "member.json is missing"),
        (b"", "member.json is damaged"),
        (b"\xff[1]", "member.json is damaged"),
        (b"[1]", "member.json is damaged"),
        (b'{"format": 1, "name": "a"}', "member.json is damaged"),
        (b'{"format": 8}', "a later version has written it"),
    ],
)
def test_data_without_a_readable_file_is_refused(folder, content, reason):
    file = folder / "member.json"
    file.unlink() if content is None else file.write_bytes(content)
    with pytest.raises(CannotStart, match=reason):
        opened(folder)


def test_a_folder_in_use_is_refused(folder):
    with closing(MemberFile(RealDisk(), settings_of(folder)).lock), pytest.raises(CannotStart, match="in use"):
        opened(folder)


def test_a_member_and_a_single_node_refuse_each_others_folder(folder):
    with pytest.raises(CannotStart, match=r"belongs to a member of a cluster.*`mini rabbit rescue`"):
        open_folder(load(f"dir = {folder}"), RealDisk(), None, None)
    single = open_folder(settings_of(folder), RealDisk(), None, None, f"{folder}/classic")
    single.definitions.close()
    single.lock.close()
    with pytest.raises(CannotStart, match="belongs to a single node"):
        opened(folder / "classic")


def test_the_stored_form_of_the_file_stays_the_same(folder):
    stored = {"format": 1, "name": "a", "members": ["a", "b", "c"], "cluster_id": "x", "may_vote": True}
    assert json.loads((folder / "member.json").read_bytes()) == stored | {"format": 5, "stopped_at": 0}
    (folder / "member.json").write_text(json.dumps(stored))
    assert opened(folder).may_vote


@pytest.mark.parametrize(("before", "after"), [(2, 5), (4, 5), (5, 5), (6, 6)])
def test_an_old_format_is_raised_at_once_and_the_fields_stay(folder, before, after):
    stored = json.loads((folder / "member.json").read_bytes()) | {"stopped_at": 7}
    (folder / "member.json").write_text(json.dumps(stored | {"format": before}))
    opened(folder)
    assert json.loads((folder / "member.json").read_bytes()) == stored | {"format": after}


def test_a_journal_without_files_costs_the_vote(folder):
    for file in (folder / "raft/journal").iterdir():
        file.unlink()
    assert not opened(folder).may_vote


def test_a_start_writes_nothing_if_the_vote_is_lost_already(folder):
    shutil.rmtree(folder / "raft")
    opened(folder)
    (folder / "member.json").write_bytes(marked := (folder / "member.json").read_bytes() + b" ")
    opened(folder)
    assert (folder / "member.json").read_bytes() == marked


@pytest.mark.parametrize(
    ("part", "reason"),
    [
        ("definitions", "a single node"),
        ("messages", "a single node"),
        ("raft", "is missing"),
        ("classic", "is missing"),
    ],
)
def test_any_one_part_of_other_data_is_enough_for_a_refusal_which_leaves_the_folder_unlocked(tmp_path, part, reason):
    (tmp_path / part).mkdir()
    with pytest.raises(CannotStart, match=reason) as refusal:
        opened(tmp_path)
    (tmp_path / part).rmdir()
    assert (opened(tmp_path).may_vote, type(refusal.value.__cause__)) == (False, ValueError)
