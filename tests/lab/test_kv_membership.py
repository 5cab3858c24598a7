"""The lab tells a kvstore node that has left the ring from a member that has stopped."""

import asyncio
import json
import os
import signal
from types import SimpleNamespace

import pytest

from lab.clusters import kv_membership
from lab.folder.log_files import new_logger
from lab.members import Lab, Member
from lab.servers import kv_server
from tests.lab.rig import lab
from tests.systems import only_linux
from tests.waiting import eventually, until
from tooling.processes.child import Child, ChildError, kept_for_a_server
from tooling.processes.kv import http

# At this log level, a node that leaves writes nothing about that.
QUIET_AND_QUICK = ("--loglevel=error", "--gossip-interval=0.1", "--failure-timeout=1")
CLUSTER = kv_server(2, 0, 0, 0, QUIET_AND_QUICK)


async def leave(supervisor, name):
    member = supervisor.members[name]
    await asyncio.to_thread(http, ("127.0.0.1", member.port), "POST", "/admin/leave")
    await eventually(lambda: member.has_left and not member.expected)


async def remove(supervisor, name):
    """Remove a killed node, which is refused until the others have declared it dead."""
    address = ("127.0.0.1", supervisor.members["kv-1"].port)
    body = json.dumps({"nodes": [name], "force": True}).encode()
    await asyncio.to_thread(until, lambda: http(address, "POST", "/admin/remove", body).status == 200)
    await eventually(lambda: supervisor.members[name].has_left)


async def terminate(supervisor, name):
    """End a node as a plain `kill` does.  Its exit code is 0, like that of a node that leaves."""
    member = supervisor.members[name]
    os.kill(member.child.pid, signal.SIGTERM)
    await eventually(lambda: not member.expected)


@pytest.mark.processes
async def test_the_next_lab_starts_the_added_nodes_that_were_killed_and_not_the_one_that_has_left(tmp_path):
    async with lab(tmp_path, CLUSTER) as (supervisor, _):
        answer = await supervisor.act("start", "kv-3 kv-4 kv-5")
        assert answer["ok"], answer["text"]
        await leave(supervisor, "kv-3")
        os.kill(supervisor.members["kv-4"].child.pid, signal.SIGKILL)
        await terminate(supervisor, "kv-5")
        assert [row["name"] for row in supervisor.lab.rows() if row["left"]] == ["kv-3"]
    async with lab(tmp_path, CLUSTER) as (supervisor, _):
        assert list(supervisor.members) == ["kv-1", "kv-2", "kv-4", "kv-5"]


@only_linux
@pytest.mark.processes
async def test_beside_ports_that_the_kernel_has_chosen_an_added_node_takes_none_that_is_kept_for_another(tmp_path):
    async with lab(tmp_path, CLUSTER) as (supervisor, _):
        kept = {port + 2 for port in supervisor.members["kv-1"].ports().values()}
        with kept_for_a_server(kept):
            answer = await supervisor.act("start", "kv-3")
        assert answer["ok"], answer["text"]
        assert kept.isdisjoint(supervisor.members["kv-3"].ports().values())


@pytest.mark.processes
async def test_an_added_node_that_joins_again_keeps_its_mark_if_the_watch_sees_it_refuse_its_old_folder(
    tmp_path, monkeypatch
):
    until_ready = Child.until_ready

    async def until_ready_or_noticed(child, *arguments):
        try:
            await until_ready(child, *arguments)
        except ChildError:
            await eventually(lambda: supervisor.members["kv-3"].has_left)
            raise

    async with lab(tmp_path, CLUSTER) as (supervisor, _):
        await supervisor.act("start", "kv-3")
        await eventually(lambda: "kv-3" in supervisor._kv_membership._ever_members)
        await leave(supervisor, "kv-3")
        monkeypatch.setattr(Child, "until_ready", until_ready_or_noticed)
        assert (await supervisor.act("start", "kv-3"))["ok"]
        assert (supervisor.members["kv-3"].has_left, supervisor.lab.added_mark("kv-3").exists()) == (False, True)


@pytest.mark.processes
async def test_a_node_that_has_left_or_was_removed_is_no_fault(tmp_path, mini):
    async def obstacle():
        loops = (await supervisor.act("traffic", "check"))["traffic"]["loops"]
        return next(loop["obstacle"] for loop in loops if loop["name"] == "kv-quorum")

    async def run(line):
        return await asyncio.to_thread(mini.run, f"{line} --data {tmp_path}")

    async with lab(tmp_path, kv_server(4, 0, 0, 0, QUIET_AND_QUICK)) as (supervisor, _):
        await supervisor.act("start", "kv-5")
        await leave(supervisor, "kv-5")
        assert not await obstacle()
        assert (await run("wait kv --timeout 0")).exit_code == 0
        assert "kv-5 has left its cluster" in (await run("wait kv-5 --timeout 0")).stderr
        assert "kv-5    left" in (await run("ps")).stdout
        assert "ended" not in (await run("events lab")).stdout

        await supervisor.act("start", "kv-5")  # it joins as a new node
        await supervisor.act("kill", "kv-5")
        assert await obstacle() == "kv-5 does not run"
        assert (await run("wait --timeout 0")).exit_code == 1

        await remove(supervisor, "kv-5")
        assert not await obstacle()
        assert (await run("wait --timeout 0")).exit_code == 0
        assert not supervisor.lab.added_mark("kv-5").exists()


class Scripted:
    """A lab without processes, in which kv-1 runs and the added node kv-3 has just ended by itself."""

    def __init__(self, folder, monkeypatch, exit_code, was_ready=True):
        self.lab = Lab(folder, print, new_logger(), tuple)
        ended = SimpleNamespace(running=False, state="stopped", exit_code=exit_code)
        self.lab.members["kv-1"] = Member(
            "kv-1", CLUSTER, 1, SimpleNamespace(running=True, state="running"), ready=True
        )
        self.lab.members["kv-3"] = Member("kv-3", CLUSTER, 3, ended, ready=was_ready)
        self.lab.added_mark("kv-3").touch()
        self.membership = kv_membership.KvMembership(self.lab)
        monkeypatch.setattr(kv_membership, "_ring_at", lambda _: self.ring)

    async def after(self, version, members=""):
        """Let kv-1 answer with a ring, or not at all.  Return whether kv-3 has left, and whether the next lab starts it."""
        self.ring = kv_membership.Ring(version, frozenset(members.split())) if version else None
        await self.membership.update()
        return self.lab.members["kv-3"].has_left, self.lab.added_mark("kv-3").exists()


@pytest.mark.parametrize(("exit_code", "is_kept"), [(0, False), (-signal.SIGKILL, True)])
async def test_the_exit_code_decides_until_a_member_answers(tmp_path, monkeypatch, exit_code, is_kept):
    scripted = Scripted(tmp_path, monkeypatch, exit_code)
    assert await scripted.after(None) == (False, is_kept)
    assert await scripted.after(5, "kv-1 kv-3") == (False, True)


async def test_an_older_ring_is_not_believed(tmp_path, monkeypatch):
    scripted = Scripted(tmp_path, monkeypatch, -signal.SIGKILL)
    assert await scripted.after(5, "kv-1 kv-3") == (False, True)
    assert await scripted.after(1, "kv-1") == (False, True)
    assert await scripted.after(1005, "kv-1") == (True, False)


async def test_a_node_that_was_never_ready_has_left_only_if_it_was_in_the_ring(tmp_path, monkeypatch):
    scripted = Scripted(tmp_path, monkeypatch, 1, was_ready=False)
    assert await scripted.after(4, "kv-1") == (False, True)
    assert await scripted.after(5, "kv-1 kv-3") == (False, True)
    assert await scripted.after(1005, "kv-1") == (True, False)
