"""What DescribeQuorum says of the brokers that read the metadata log."""

from unittest.mock import Mock

from minikafka.controller.describe_quorum import metadata_log


def test_an_observer_without_a_waiting_fetch_has_an_unknown_offset():
    raft = Mock(id=1, progress={}, log=Mock(last_index=9))
    image = Mock(offset=9, brokers=[1, 2, 3, 4])
    observers = metadata_log(raft, 1, image, waiting={2: 9, 3: -1}).observers
    assert {each.replica_id: each.log_end_offset for each in observers} == {2: 10, 3: 0, 4: -1}
