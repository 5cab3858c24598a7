"""kvstore on a slow disk."""

from functools import partial

from tests.contracts.servers.kv.subjects import RESP, OneFile, ThreeNodes
from tests.contracts.slow_disk.cases import FILE_BYTES, Flood, Store
from tests.contracts.slow_disk.redis import READS_BEHIND_A_WRITE, WRITES, repeating


class Cluster(ThreeNodes):
    options = ""


class SmallFiles(Cluster):
    options = f"--file-size {FILE_BYTES}"
    item_bytes = FILE_BYTES


FAILOVER = "suspects|declares"
STORES = {
    "alone": Store(OneFile),
    "cluster": Store(Cluster, FAILOVER),
    "cluster that begins new files": Store(SmallFiles, FAILOVER, also_one_stalls=True),
}
FLOODS = {
    "writes": Flood(OneFile, partial(repeating, WRITES, port=RESP)),
    "reads behind a write": Flood(OneFile, partial(repeating, READS_BEHIND_A_WRITE, port=RESP)),
    "writes to a cluster": Flood(Cluster, partial(repeating, WRITES, port=RESP)),
}
