"""The file `directory-ids` of a log, across a power failure."""

from random import Random

from minikafka.log.old_copies import DIRECTORY_IDS, note_directory
from simulation.disk import SimulatedDisk

OLD, NEW = b"o" * 16, b"n" * 16


def test_a_moved_log_knows_its_new_directory_durably_before_the_metadata_does():
    disk = SimulatedDisk(Random(1))
    disk.restore({f"orders-0/{DIRECTORY_IDS}": f"{OLD.hex()}\n".encode()})
    note_directory(disk, "orders-0", own=NEW, named=OLD, may_lead=True)
    after_power_failure = disk.image(survives=lambda change: False)
    assert after_power_failure[f"orders-0/{DIRECTORY_IDS}"].decode().split() == [NEW.hex(), OLD.hex()]
