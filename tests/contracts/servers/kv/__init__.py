"""The key-value store as the subject of the contracts."""

from chaos.planted import Change
from kvstore.network.peer_link import ServerChannel
from kvstore.node import Node
from kvstore.requests.read_tally import ReadTally
from kvstore.server import Server
from kvstore.storage import inventory
from kvstore.storage.bitcask import Bitcask
from kvstore.storage.reserve import Reserve
from serving.resolver import Resolver
from tests.contracts.cases import Exempt, Folder, Limit, LostDisk
from tests.contracts.servers.kv.fairness import FAIRNESS as FAIRNESS
from tests.contracts.servers.kv.lifecycle import CLOCKS as CLOCKS
from tests.contracts.servers.kv.lifecycle import NAMES as NAMES
from tests.contracts.servers.kv.lifecycle import READY as READY
from tests.contracts.servers.kv.lifecycle import STOPS as STOPS
from tests.contracts.servers.kv.power import POWER as POWER
from tests.contracts.servers.kv.subjects import OneFile, OneNode, ThreeNodes

LOST = "lost"

FOLDERS = {"one node": Folder(OneNode, LOST), "three nodes": Folder(ThreeNodes, LOST)}
LOST_DISK = {"three nodes": LostDisk(ThreeNodes, ThreeNodes.is_settled, "anti-entropy will fill it")}
FULL_DISK = {
    "many files": Limit(OneNode, disk_bytes=25_000),
    "one file": Limit(OneFile, disk_bytes=40_000),
    "three nodes on one disk": Limit(ThreeNodes, disk_bytes=60_000, is_shared=True),
}
MEMORY_LIMIT = Exempt("as in Riak's Bitcask, all keys are in memory, and no setting limits them")

PLANTED_BUGS = {
    "FOLDERS": ("one node", Change(inventory.differences, "listed and listed.head_crc", "False and listed.head_crc")),
    "LOST_DISK": ("three nodes", Change(ReadTally.on_copy, "not is_refilling and ", "")),
    "POWER": ("merge", Change(Node._merge_file, "await self.anti_entropy.until_durable()", "pass")),
    "FAIRNESS": ("merge of small files", Change(Node._merge_file, "await self._until_disk_answers()", "pass")),
    "FULL_DISK": (
        "many files",
        Change(Reserve.release, "if self._file.shrink_to(", "if False and self._file.shrink_to("),
    ),
    "STOPS": ("one node", Change(Bitcask.sync_for_stop, "self._appender.sync_now()", "pass")),
    "CLOCKS": ("a late copy", Change(ServerChannel.frame_received, "uptime_s()", "self.loop.time()")),
    "NAMES": ("three nodes", Change(Resolver._ended, "name not in self._failing", "False")),
    "READY": ("three nodes", Change(Server._why_not_ready, "lacking > 0", "False")),
}
