"""The small files beside a log, when they are corrupt or the disk is full."""

import pytest

from durable.real_disk import RealDisk, RealFile
from minikafka.log.checkpoints import BadCheckpoint, read_offsets
from minikafka.log.epochs import LeaderEpochs


def test_a_checkpoint_that_is_not_text_counts_as_corrupt(tmp_path):
    (tmp_path / "checkpoint").write_bytes(b"0\n1\n\xff 0 1\n")
    with pytest.raises(BadCheckpoint):
        read_offsets(RealDisk(), str(tmp_path / "checkpoint"))


def test_a_short_write_does_not_replace_the_leader_epochs(tmp_path, monkeypatch):
    epochs = LeaderEpochs(RealDisk(), str(tmp_path / "epochs"))
    monkeypatch.setattr(RealFile, "append", lambda file, data: len(data) - 1)
    with pytest.raises(OSError, match="No space left"):
        epochs.write()
    assert not (tmp_path / "epochs").exists()
