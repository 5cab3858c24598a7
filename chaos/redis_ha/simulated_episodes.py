"""Ordinary events in a stable cluster, in the simulator.  A run may open with one of EPISODES, while the clients write.

An outage may lose the last writes of the master.  A graceful shutdown may lose nothing at all.
A master that restarts empty must not take away what its replicas have, even if they restart too.
A disk that stalls is no failure, so it must cause no failover.
"""

import asyncio
import signal
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any
from unittest.mock import patch

from chaos.frame import Violated, wait_until
from chaos.redis_ha.checker import lost_of
from chaos.redis_ha.clients import NAME, TIMEOUT_S, Write
from chaos.redis_ha.invariants import replaced_lists
from chaos.redis_ha.scenario import Run
from chaos.slow_disks import STALL_S, stall_disks
from miniredis.sentinel.group import Group
from miniredis.server import Server
from simulation.world import World

STOP_S = 30.0  # `shutdown-timeout`, `drain-seconds`, and a slow disk
LAG_S = 0.7  # the replicas get nothing for so long before the master's stop, and for so long after it
LOAD_S = 3.0
FOLLOW_S = 25.0  # for a replica that has returned; others may be before it in the queue of `parallel-syncs`
GATE_BYTES = 5000  # the gate's limit during a stall; the server's own would need megabytes of requests
FLOOD_REQUESTS = 30


class Episodes:
    """Plays episodes.  Each raises Violated.

    servers           the newest process of each server
    groups            what the newest process of each sentinel knows
    on_data_deleted   is called with each server whose files an episode deletes
    """

    def __init__(
        self,
        world: World,
        run: Run,
        servers: Mapping[str, Server],
        groups: Mapping[str, Group],
        on_data_deleted: Callable[[str], None],
    ) -> None:
        self.world = world
        self.run = run
        self.cluster = run.cluster
        self.servers = servers
        self.groups = groups
        self.on_data_deleted = on_data_deleted
        self.random = world.random("episodes")

    async def play(self, name: str) -> None:
        await self._until("the first writes", lambda: len(self._acknowledged()) >= 5)
        self.world.note(f"operator: {name}")
        await EPISODES[name](self)

    # Graceful shutdowns

    async def restart_master(self) -> None:
        master, _ = await self.run.until_stable()
        await self._restart(master)

    async def restart_in_turn(self) -> None:
        nodes = self.cluster.servers + self.cluster.sentinels
        for node in self.random.sample(nodes, len(nodes)):
            await self._restart(node)

    async def restart_all(self) -> None:
        nodes = self.cluster.servers + self.cluster.sentinels
        await self._stop(nodes)
        for node in nodes:
            self.world.start(node)
        await self._check_kept(self._acknowledged(), "a graceful shutdown of all nodes")

    async def _restart(self, node: str) -> None:
        """Restart a node.  A master stops while its replicas lag, and stays away until no client is sent to it."""
        master, replicas = await self.run.until_stable()
        if node == master and replicas:
            # The wait for the last replies would hide a short lag, but `shutdown-timeout` must be enough by itself.
            await self.cluster.ask(master, "CONFIG", "SET", "drain-seconds", 0)
            for replica in replicas:
                self.world.network.cut(master, replica)
            healing = self.world.loop.call_later(2 * LAG_S, self.world.network.heal)
            await asyncio.sleep(LAG_S)
            await self._stop([master])
            healing.cancel()  # what was still in the master's kernel never arrives
            await self._until_replaced(master)
            self.world.network.heal()
        else:
            await self._stop([node])
        self.world.start(node)
        await self.run.until_stable()
        await self._check_kept(self._acknowledged(), f"a graceful shutdown of {node}")

    async def _stop(self, nodes: Sequence[str]) -> None:
        """Stop nodes with SIGTERM.  Each machine is switched off when its process has ended."""

        async def stop(node: str) -> None:
            host = self.world.host(node)
            self.world.signal(node, signal.SIGTERM)
            await wait_until(f"the stop of {node}", lambda: not host.running, STOP_S)
            if host.exit_code != 0:
                raise Violated(f"the stop of {node} has ended with the exit code {host.exit_code}")
            self.world.power_loss(node)

        await asyncio.gather(*map(stop, nodes))

    # The master dies at a bad moment

    async def kill_master_during_load(self) -> None:
        """A replica starts on an empty disk.  The master dies when that replica has received the whole snapshot."""
        (master, replicas), owed = await self.run.until_stable(), self._acknowledged()
        await asyncio.sleep(2 * TIMEOUT_S)  # the other replicas get these writes too
        name = self.random.choice(replicas)
        old = self.servers[name]
        await self._stop([name])
        self._delete_data(name)
        self.world.start(name)
        await self._until(f"the start of {name}", lambda: self.servers[name] is not old)
        replication = self.servers[name].engine.replication
        _load_slowly(self.servers[name])
        await self._until(f"the snapshot for {name}", lambda: replication.is_loading)
        self.world.kill(master)
        await self._until_replaced(master)
        self.world.start(master)
        await self._check_kept(owed, f"the death of the master, although {name} had its whole snapshot")

    async def restart_master_empty(self) -> None:
        """The master returns without its files, and so soon that no sentinel has missed it."""
        master, replicas = await self.run.until_stable()
        owed = self._acknowledged()
        await asyncio.sleep(2 * TIMEOUT_S)  # the replicas get these writes too
        links = [self.servers[name].engine.replication.replica for name in replicas]
        sessions = [link.session for link in links if link is not None and link.session is not None]
        self.world.kill(master)
        self._delete_data(master)
        self.world.start(master)
        # Until the replicas notice, the cluster looks stable.
        await self._until("the end of the replicas' links", lambda: all(session.closing for session in sessions))
        await self._check_kept(owed, f"an empty restart of {master}")

    async def restart_all_with_empty_master(self) -> None:
        """All nodes restart, and the master has lost its files.  No client writes until the nodes agree."""
        master, _, owed = await self._stop_all_and_empty_master()
        for node in self.cluster.servers + self.cluster.sentinels:
            self.world.start(node)
        await self._check_kept(owed, f"a restart of all nodes, in which {master} was empty")
        self._resume_writers()

    async def return_replicas_to_reset_master(self) -> None:
        """The master is reset while all nodes are down, and takes writes.  Then the replicas return with old data."""
        master, others, old_writes = await self._stop_all_and_empty_master()
        for node in (master, *self.cluster.sentinels):
            self.world.start(node)
        self._resume_writers()
        await self._until("writes on the reset master", lambda: len(self._acknowledged()) >= len(old_writes) + 5)
        for name in others:
            self.world.start(name)

        await self.run.until_stable()
        new_writes = [write for write in self._acknowledged() if write not in old_writes]
        await self._check_kept(new_writes, f"the return of old replicas to {master}")
        for name in others:
            # A replica of a replica may be linked already, and yet still have the old data.
            await self._until(f"the full resync of {name}", partial(self._has_origin_of, master, name))
            if lost := lost_of(old_writes, replaced_lists(self.servers[name], len(self.run.writers))):
                raise Violated(f"{name} has destroyed its copy of {lost[0]}, and of {len(lost) - 1} more")

    def _has_origin_of(self, master: str, name: str) -> bool:
        return self.servers[name].engine.replication.origin.id == self.servers[master].engine.replication.origin.id

    async def _stop_all_and_empty_master(self) -> tuple[str, list[str], list[Write]]:
        """Pause the writers, stop all nodes, and delete the master's files.

        Return the master, the other servers, and the acknowledged writes, which all those servers have.
        """
        master, _ = await self.run.until_stable()
        for writer in self.run.writers:
            writer.may_write.clear()
        await asyncio.sleep(2 * TIMEOUT_S)  # the replicas get the last writes
        others = [name for name in self.cluster.servers if name != master]
        await self._stop(self.cluster.sentinels)  # first, or they might replace the master
        await self._stop(self.cluster.servers)
        self._delete_data(master)
        return master, others, self._acknowledged()

    def _resume_writers(self) -> None:
        for writer in self.run.writers:
            writer.may_write.set()

    def _delete_data(self, name: str) -> None:
        """Leave a stopped server only its settings."""
        disk = self.world.host(name).disk
        for path, content in sorted(disk.image(lambda change: True).items(), reverse=True):
            if path not in ("", ".", "redis.conf"):
                (disk.rmdir if content is None else disk.unlink)(path)
        disk.fsync_dir(".")  # otherwise a later power failure could bring the old snapshot back
        self.on_data_deleted(name)

    async def restart_replica_during_failover(self) -> None:
        """The replica is away for less than `down-after-milliseconds`.  It must not wait for `failover-timeout`."""
        master, replicas = await self.run.until_stable()
        settings = self.groups[self.cluster.sentinels[0]].settings
        down_after = settings.down_after_milliseconds
        timeout = settings.failover_timeout
        await self._set("down-after-milliseconds", max(down_after, 8000))
        self.world.kill(master)
        await self._until("the choice of a replica", lambda: any(self._chosen()))
        chosen = next(self._chosen())
        name = self.random.choice([replica for replica in replicas if replica != chosen])
        self.world.kill(name)
        await self._set("failover-timeout", max(timeout, 60_000))
        await asyncio.sleep(2)
        self.world.start(name)

        def follows() -> bool:
            replica = self.servers[name].engine.replication.replica
            return replica is None or replica.host != master

        await wait_until(f"{name} to leave the dead master after its restart", follows, FOLLOW_S)
        await self._set("down-after-milliseconds", down_after, "failover-timeout", timeout)
        self.world.start(master)

    def _chosen(self) -> Iterator[str]:
        """Yield the replica that each leader of a failover has chosen."""
        for group in self.groups.values():
            if group.failover and group.failover.chosen:
                yield self.cluster.server_at(group.failover.chosen.address.port)

    async def _set(self, *words: str | int) -> None:
        await asyncio.gather(*(self.cluster.ask(each, "SENTINEL", "SET", NAME, *words) for each in self.groups))

    # The disk stalls

    async def stall_master(self) -> None:
        master, _ = await self.run.until_stable()
        await self._stall(master, [master])

    async def stall_all(self) -> None:
        master, _ = await self.run.until_stable()
        await self._stall(master, self.cluster.servers + self.cluster.sentinels)

    async def _stall(self, master: str, nodes: Sequence[str]) -> None:
        """Stall the disks of `nodes`, while one more client floods the master.  The master must stay, and lose nothing."""
        epoch = max(group.config_epoch for group in self.groups.values())
        with patch("miniredis.gate.BYTES_MAX", GATE_BYTES):
            await asyncio.gather(stall_disks(self.world, nodes), self._flood(master))
        await asyncio.sleep(STALL_S)  # the votes of a failover may have waited for the disk too
        await self._check_kept(self._acknowledged(), "a stall of the disk")
        if any(group.config_epoch > epoch for group in self.groups.values()):
            raise Violated(f"the sentinels have replaced {master}, although only a disk has stalled")

    async def _flood(self, master: str) -> None:
        """Send requests throughout a stall, without reading their replies.  These must stop piling up at the gate's limit."""
        payload = b"x" * 1000
        gate = self.servers[master].gate
        sizes_over_limit = set()
        async with self.cluster.connected(master) as client:
            for _ in range(FLOOD_REQUESTS):
                client.send([(b"ECHO", payload)])
                await asyncio.sleep(STALL_S / FLOOD_REQUESTS)
                if not self.world.host(master).disk.is_stalled:
                    return
                held = sum(len(replies) for _, _, replies in gate.entries if payload in replies)
                if held > GATE_BYTES:
                    sizes_over_limit.add(held)
                if len(sizes_over_limit) > 2:  # one read exceeds the limit, and the server stops after the next
                    raise Violated(
                        f"replies pile up on {master}: {held} bytes wait for an fsync, of at most {GATE_BYTES}"
                    )

    # Waiting and checking

    async def _until(self, what: str, reached: Callable[[], bool]) -> None:
        await wait_until(what, reached, self.run.plan.timeout_s)

    async def _until_replaced(self, master: str) -> None:
        def is_replaced() -> bool:
            return all(self.cluster.server_at(group.master.address.port) != master for group in self.groups.values())

        await self._until(f"a master in place of {master}", is_replaced)
        await asyncio.sleep(2 * TIMEOUT_S)  # a client may have asked just before

    def _acknowledged(self) -> list[Write]:
        return [write for writer in self.run.writers for write in writer.writes if write.acknowledged_s is not None]

    async def _check_kept(self, writes: Sequence[Write], event: str) -> None:
        master, _ = await self.run.until_stable()
        if lost := lost_of(writes, await self.cluster.lists(master, len(self.run.writers))):
            raise Violated(f"{lost[0]}, and {len(lost) - 1} more are lost in {event}")


def _load_slowly(server: Any) -> None:
    """Let the loading of the next snapshot from the master take LOAD_S.  In the simulator, computing takes no time."""
    engine = server.engine
    files = server.persistence
    call_later = engine.call_later
    run_slice = files.run_slice

    def much_later(seconds: float, callback: Callable[[], None]) -> object:
        engine.call_later = call_later
        return call_later(seconds + LOAD_S, callback)

    def first_slice(steps: Iterator[None]) -> bool:
        if engine.loading:  # its own files
            return bool(run_slice(steps))
        next(steps, None)
        engine.call_later, files.run_slice = much_later, run_slice  # the next timer is that of the second slice
        return True

    files.run_slice = first_slice


EPISODES: dict[str, Callable[[Episodes], Awaitable[None]]] = {
    "the master restarts": Episodes.restart_master,
    "each node restarts in turn": Episodes.restart_in_turn,
    "all nodes restart": Episodes.restart_all,
    "the master dies while a replica loads": Episodes.kill_master_during_load,
    "a replica restarts during a failover": Episodes.restart_replica_during_failover,
    "the master restarts empty": Episodes.restart_master_empty,
    "all nodes restart, the master empty": Episodes.restart_all_with_empty_master,
    "old replicas return to a reset master": Episodes.return_replicas_to_reset_master,
    "the master's disk stalls": Episodes.stall_master,
    "all disks stall": Episodes.stall_all,
}


def is_possible(episode: str, replicas: int, keeps_files: bool) -> bool:
    """Return whether an episode can be played if the master has so many replicas."""
    needs = {
        "all nodes restart": keeps_files,
        "the master dies while a replica loads": replicas >= 1,
        "a replica restarts during a failover": replicas >= 2,
        "the master restarts empty": keeps_files and replicas >= 1,
        "all nodes restart, the master empty": keeps_files and replicas >= 1,
        "old replicas return to a reset master": keeps_files and replicas >= 1,
    }
    return needs.get(episode, keeps_files or replicas >= 1)
