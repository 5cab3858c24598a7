"""minikafka in the contracts.  subject.py has the server and its client, and each other file has one contract."""

from lab.faults.planted import Change
from minikafka.coordinator_log import CoordinatorLog
from minikafka.log.closed_metadata import check_end
from minikafka.log.partition_log import PartitionLog
from minikafka.log.segmented_log import SegmentedLog
from tests.contracts.cases import Exempt
from tests.contracts.servers.kafka.fairness import FAIRNESS as FAIRNESS
from tests.contracts.servers.kafka.folders import FOLDERS as FOLDERS
from tests.contracts.servers.kafka.full_disk import FULL_DISK as FULL_DISK
from tests.contracts.servers.kafka.power import IN_NO_PROCEDURE as IN_NO_PROCEDURE
from tests.contracts.servers.kafka.power import POWER as POWER

MEMORY_LIMIT = Exempt(
    "Records are on the disk, so no limit on memory can be reached by storing them.  "
    "queued.max.request.bytes only delays the reading of large requests."
)
PUT_BACK = {
    "FOLDERS": ("one node", Change(check_end, "not disk.exists(path)", "True")),
    "POWER": ("DeleteRecords and retention", Change(SegmentedLog.delete_oldest, "if self.names_changed:", "if False:")),
    "FAIRNESS": ("loading groups", Change(CoordinatorLog.load, "await turns.give()  # after", "#")),
    "FULL_DISK": ("DeleteRecords", Change(PartitionLog._failed, "isinstance(error, NoRoom)", "False")),
}
