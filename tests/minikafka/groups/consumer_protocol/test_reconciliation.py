"""One step of a member of the consumer protocol towards its target."""

from minikafka.groups.consumer_protocol.reconciliation import STABLE, UNREVOKED, Current, reconciled

P0, P1 = frozenset({(b"t", 0)}), frozenset({(b"t", 1)})


def test_the_epoch_rises_whenever_a_partition_is_freed():
    """As in Kafka 4.1, also if the member must give up another partition at once."""
    first = reconciled(Current(1, 0, STABLE, P0 | P1), P0, 2, P0 | P1, lambda _: True)
    assert first == Current(1, 1, UNREVOKED, P0, P1)
    assert reconciled(first, frozenset(), 3, P0, lambda _: True) == Current(2, 1, UNREVOKED, frozenset(), P0)
