"""Simulated brokers with two data folders each, which an operator changes while a broker is stopped.

The scenario is scenario.py.  This module carries out its steps on simulated disks.
"""

from posixpath import join
from random import Random
from typing import Any

from chaos.kafka.folders import scenario
from chaos.kafka.folders.scenario import Files
from chaos.kafka.invariants import newest_image
from chaos.kafka.layout import Layout
from chaos.kafka.simulated_cluster import Shape, SimulatedCluster, watched
from minikafka.log.folder_names import is_deleted
from simulation.disk import SimulatedDisk
from simulation.world import World

FOLDERS = ("one", "two")
AWAY = "-away"
CLEAN = ".kafka_cleanshutdown"
SETTINGS: dict[str, object] = {
    "metadata.log.dir": "quorum",
    "log.retention.check.interval.ms": 500,
    "log.segment.delete.delay.ms": 100,
}


class FolderShape(Shape):
    """Settings with two data folders.  A broker may run without one of them for a while.

    left_out   by broker: the folder that its log.dirs does not name now
    """

    def __init__(self, random: Random, layout: Layout | None) -> None:
        super().__init__(random, flushed=False)
        if layout is not None:
            layout.apply_to(self)
        self.settings |= SETTINGS
        self.left_out: dict[int, str] = {}

    def of(self, node: int) -> Any:
        """Return the settings of one node."""
        self.settings["log.dirs"] = ",".join(folder for folder in FOLDERS if folder != self.left_out.get(node))
        return super().of(node)


class HandledCluster(SimulatedCluster):
    """Implements `chaos.kafka.folders.scenario.Cluster` on simulated hosts."""

    def __init__(self, world: World, shape: FolderShape) -> None:
        super().__init__(world, shape)
        self.left_out = shape.left_out

    def disk(self, node: int) -> SimulatedDisk:
        return self.host(node).disk

    def is_fenced(self, node: int) -> bool:
        image = newest_image(self.live())
        return image is not None and image.brokers[node].fenced

    def agrees_on(self, topic: str) -> bool:
        brokers = [node.broker for node in self.live().values() if node.broker is not None]
        topic_ids = {broker.image.topic_ids.get(topic) for broker in brokers}
        return len(topic_ids) == 1

    def logs(self, topic: str, partition: int) -> dict[int, bytes]:
        """Return for each broker with a replica the concatenated segments of partition 0."""
        found = {}
        for node in sorted(self.replicas(topic)[0]):
            files = self.read(node, self.folder_of(node, topic), topic)
            found[node] = b"".join(content for name, content in sorted(files.items()) if name.endswith(".log"))
        return found

    def folder_of(self, node: int, topic: str) -> str:
        disk = self.disk(node)
        return next((each for each in FOLDERS if disk.exists(join(each, f"{topic}-0"))), FOLDERS[0])

    def other_folder(self, node: int, folder: str) -> str:
        return next(each for each in FOLDERS if each != folder)

    def take_out(self, node: int, folder: str, listed: bool) -> None:
        if listed:
            self.disk(node).rename(folder, folder + AWAY)
        else:
            self.left_out[node] = folder

    def replace_disks(self, node: int) -> str:
        disk = self.disk(node)
        for folder in FOLDERS:
            disk.rename(folder, f"{folder}-lost-{disk.random.getrandbits(32)}")
        self.left_out[node] = FOLDERS[1]
        return FOLDERS[1]

    def put_back(self, node: int, folder: str) -> None:
        """Put a folder back.  Files that the broker has created in its empty place are hidden, as by a mount."""
        disk = self.disk(node)
        if self.left_out.pop(node, None) is not None:
            return
        if disk.exists(folder):
            disk.rename(folder, f"{folder}-unused-{disk.random.getrandbits(32)}")
        disk.rename(folder + AWAY, folder)

    def read(self, node: int, folder: str, topic: str) -> Files:
        disk = self.disk(node)
        path = join(folder, f"{topic}-0")
        return {name: disk.read(join(path, name)) for name in disk.listdir(path)} if disk.exists(path) else {}

    def write(self, node: int, folder: str, topic: str, files: Files) -> None:
        disk = self.disk(node)
        path = join(folder, f"{topic}-0")
        disk.mkdir(path)
        for name in disk.listdir(path):
            disk.unlink(join(path, name))
        for name, content in files.items():
            file = disk.open(join(path, name), "w")
            file.append(content)
            file.close()

    def holds(self, node: int, content: bytes) -> bool:
        disk = self.disk(node)
        folders = [join(each, name) for each in FOLDERS for name in disk.listdir(each) if not is_deleted(name)]
        paths = [join(folder, name) for folder in folders if is_folder(disk, folder) for name in disk.listdir(folder)]
        return any(disk.read(path) == content for path in paths if not is_folder(disk, path))

    def forget_clean_stop(self, node: int) -> None:
        disk = self.disk(node)
        for folder in FOLDERS:
            if disk.exists(join(folder, CLEAN)):
                disk.unlink(join(folder, CLEAN))


def is_folder(disk: SimulatedDisk, path: str) -> bool:
    """Return whether `path` is a folder.  A simulated disk can list nothing else."""
    try:
        disk.listdir(path)
    except FileNotFoundError:
        return False
    return True


async def folders_run(
    world: World,
    random: Random,
    incidents: tuple[str, ...] = scenario.INCIDENTS,
    count: int = 2,
    layout: Layout | None = None,
) -> scenario.Report:
    """Run one seed.  Raises Violated, InvariantViolated."""
    cluster = HandledCluster(world, FolderShape(random, layout))
    for node in cluster.nodes():
        cluster.start(node)
    operator = scenario.Operator(cluster, random, incidents, layout.replicas if layout else 3, cluster.shape.slowness)
    return await watched(cluster, operator.run(count))


async def judge_folders(world: World, layout: Layout | None) -> object:
    """Run the incidents that the seed of `world` draws."""
    left_out = set()
    if layout is not None and layout.replicas == 1:  # no other replica could repair or refill a log
        left_out |= {"damaged", "new_disk"}
    if layout is not None and layout.controllers < 3:  # these need elections while any one node is down
        left_out |= {"new_disk", "unclean_election"}
    incidents = tuple(each for each in scenario.INCIDENTS if each not in left_out)
    return await folders_run(world, world.random("folders"), incidents, layout=layout)
