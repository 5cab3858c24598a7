"""The cleaner's child process: its errors reach the broker, and it does not outlive the broker."""

import asyncio
import pickle
import subprocess

import pytest

from durable.real_disk import RealDisk
from minikafka.compaction.child import clean_in_child
from minikafka.compaction.plan import plan
from minikafka.log.partition_log import PartitionLog
from minikafka.records.batch import BadBatch
from tests.minikafka.compaction.logs import COMPACT, roll, write
from tests.minikafka.log.rig import NOW
from tooling.processes.child import our_program


@pytest.fixture
def job(tmp_path):
    log = PartitionLog.open(RealDisk(), str(tmp_path), topic_id=None, settings=COMPACT, now_ms=NOW)
    write(log, "a=" + "v" * 100_000)
    roll(log)
    return plan(log, NOW, 1 << 20)


@pytest.mark.processes
def test_a_corrupt_segment_is_reported_to_the_broker(job, tmp_path):
    min(tmp_path.glob("*.log")).write_bytes(bytes(100))
    with pytest.raises(BadBatch):
        asyncio.run(clean_in_child(job, 1e9))


@pytest.mark.processes
def test_the_child_ends_with_its_input(job):
    one_byte_a_second = pickle.dumps((job, 1.0))
    command = our_program("minikafka.compaction.child")
    ended = subprocess.run(command, input=one_byte_a_second, capture_output=True, timeout=60, check=False)
    assert (ended.returncode, ended.stdout, ended.stderr) == (1, b"", b"")
