"""One node: its parts put together, and the background work that keeps them going.

    clients ──▶ coordinator ──▶ peers ◀── gossip, changes, anti-entropy, hints, tombstones
                    │             │
                 replica         view
                    │             │
                 bitcask/     node.state

Disk, clock and random generator are handed in, so whole clusters run in the simulator.  Next: server.py opens the ports.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from random import Random
from typing import Any

from durable.disk import Disk
from serving.background import Background
from serving.clock import Clock
from serving.config import Settings

from .cluster.buckets import n_finder
from .cluster.changes import Changes
from .cluster.gossip import Gossip
from .cluster.seeds import ask_seeds, check_options
from .cluster.view import View
from .errors import Conflict, Unavailable, UnusableFolder
from .network.peers import PATIENCE_S, Peers
from .network.route import TICK_S
from .repair.anti_entropy import AntiEntropy
from .repair.hints import Hints
from .repair.on_command import Repairs
from .repair.tombstones import Tombstones
from .repair.transfer import Transfer
from .replica import Replica
from .requests.coordinator import Coordinator
from .requests.listing import Listing
from .storage import merge
from .storage.bitcask import Bitcask

logger = logging.getLogger("kvstore")

DISMISSED = "{name} has left its cluster or was removed.  To join as a new node, start it with an empty --dir"


class Node:
    """A node on its data folder.  `request_stop` gets an exit code when the node has left or cannot go on."""

    def __init__(
        self, settings: Settings, disk: Disk, clock: Clock, random: Random, request_stop: Callable[[int], None]
    ) -> None:
        """Load the folder.  Raises UnusableFolder, Conflict or OSError."""
        self.settings, self.random, self._request_stop = settings, random, request_stop
        self.background = Background(on_vital_failure=lambda error: request_stop(1))
        self.counts: dict[str, int] = defaultdict(int)

        # What the folder holds.
        self.view = view = View(settings, disk, random)
        check_options(settings, view.ring)
        if view.is_dismissed:
            raise UnusableFolder(DISMISSED.format(name=view.name))
        folder = f"{settings.dir}/bitcask"
        if view.ring.version and not (disk.exists(folder) and disk.listdir(folder)):
            self._on_loss()
        self.store = Bitcask(disk, folder, settings.file_size, self._on_broken_disk)
        if len(self.store) and not view.ring.version:
            raise UnusableFolder(f"{settings.dir} has data but no node.state: restore that, or use an empty folder")
        if self.store.damaged:
            self._on_loss()
        self._n_values, process = view.n_values, 1 + random.getrandbits(63)
        self.replica = replica = Replica(
            self.store, n_finder(view.n_values), process, settings.max_siblings, self._on_loss
        )
        view.listeners.append(self._on_news)

        # The parts that talk to other nodes.
        self.peers = peers = Peers(view, settings, process, self.background, self.counts)
        self.coordinator = Coordinator(peers, replica, clock, settings.sync == "always")
        self.listing = Listing(self.coordinator, replica)
        transfer = Transfer(peers, replica)
        self.anti_entropy = AntiEntropy(peers, replica, transfer)
        self.hints = Hints(peers, replica, transfer)
        self.tombstones = Tombstones(peers, replica)
        self.repairs = Repairs(peers, self.hints, self.anti_entropy)
        self.gossip = Gossip(peers)
        self.changes = Changes(peers, self.gossip, self.anti_entropy, self.hints)

    async def find_cluster(self) -> None:
        """Greet the seeds and the known members, and give them a moment to answer.  The peer port must be open."""
        self.background.every(lambda: TICK_S, self._tick, "tick")
        await asyncio.wait([self.background.start(self._ask_seeds(), "seeds")], timeout=PATIENCE_S)
        await self.gossip.spread(self.view.others, PATIENCE_S)

    def begin_work(self) -> None:
        """Start the background work.  A new node asks to join only now, when all its ports are open."""
        settings = self.settings
        self.background.every(lambda: settings.gossip_interval, self.gossip.round, "gossip")
        self.background.every(lambda: 1.0, self._make_durable, "fsync")
        self.background.start(self.changes.run(), "ring changes", vital=True)
        self.background.start(self._watch_seeds(), "seeds", vital=True)
        for name, seconds, work in (
            ("anti-entropy", settings.anti_entropy_interval, self.anti_entropy.round),
            ("hinted handoff", settings.hint_interval, self.hints.round),
            ("tombstones", settings.request_timeout, self.tombstones.round),
            ("merge", 1.0, self._merge_files),
        ):
            if seconds:
                self.background.start(self._repeat(seconds, work), name, vital=True)

    async def stop(self) -> None:
        """End the background work and the connections to other nodes, and make the files durable."""
        await self.peers.connections.stop(PATIENCE_S)
        await self.background.stop()
        self.store.close()

    async def set_properties(self, prefix: bytes, changes: Mapping[str, Any], n: int) -> None:
        """Change the properties of a bucket or type whose N is `n`, and tell all members that are up.  Raises KvError."""
        self.view.change(self.view.ring, self.view.catalog.rows_for(prefix, changes, n))
        if self.view.unsaved:
            self.view.save()
        is_saved = not self.view.unsaved
        await self.gossip.spread()
        if not is_saved:
            raise Unavailable("the properties are in force, but this node cannot write them to its disk")

    # Background work

    async def _repeat(self, seconds: float, work: Callable[[], Awaitable[object]]) -> None:
        while True:
            await asyncio.sleep(seconds * self.random.uniform(0.8, 1.0))  # so that the nodes do not work in step
            await work()

    def _tick(self) -> None:
        self.peers.tick()
        self.coordinator.tick()

    def _make_durable(self) -> None:
        self.store.sync()
        if error := self.store.write_error:
            self.peers.warn_once(f"Cannot write {error.filename}: {error.strerror}")
        if self.view.unsaved:
            self.view.save()

    async def _watch_seeds(self) -> None:
        view = self.view
        while True:
            await asyncio.sleep(2.0 if view.ring.version else TICK_S)
            if view.is_unattached or len(view.up) < len(view.ring.members):
                await self._ask_seeds()

    async def _ask_seeds(self) -> None:
        try:
            await ask_seeds(self.peers, self.settings)
        except Conflict as error:
            self._fail(str(error))

    async def _merge_files(self) -> None:
        try:
            while merge.is_due(self.store):
                oldest = min(self.store.files)
                for _ in merge.move_live_records(self.store, oldest, self.replica.read):
                    await asyncio.sleep(0)
                await self.anti_entropy.until_durable()
                self.store.remove_file(oldest)
                self.counts["files_merged"] += 1
        except OSError as error:
            self.peers.warn_once(f"Cannot merge the data files: {error.strerror}")

    # Events

    def _on_news(self) -> None:
        """Follow a change of the ring or of the buckets."""
        view, old, new = self.view, self._n_values, self.view.n_values
        self.replica.regroup(n_finder(new), tuple(prefix for prefix in old | new if old.get(prefix) != new.get(prefix)))
        self._n_values = new
        if view.is_dismissed and view.leaving:
            logger.info("%s has left the cluster", view.name)
            self._request_stop(0)
        elif view.is_dismissed:
            self._fail(DISMISSED.format(name=view.name))

    def _on_loss(self) -> None:
        """Note that this node has lost records, so that its "not found" does not count until it is refilled."""
        self.counts["damaged_records"] += 1
        if not self.view.refilling:
            self.view.refilling = True
            self.view.save()

    def _on_broken_disk(self, error: OSError) -> None:
        self._fail(f"An fsync has failed, so nobody knows what is on the disk: {error}")

    def _fail(self, reason: str) -> None:
        logger.error("%s", reason)
        self._request_stop(1)
