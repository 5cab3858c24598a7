"""The check that only `mini simulate rabbit-cluster --slow-disks` has.  Planted bugs show that its other checks can fail."""

import pytest

from chaos.frame import Violated
from chaos.rabbit.records import Message
from chaos.rabbit_cluster.checker import History
from chaos.rabbit_cluster.queues import ROUTES
from chaos.rabbit_cluster.slow_disks import check_nothing_lost


def test_a_loss_that_a_failure_would_excuse_is_a_violation():
    history = History()
    history.emptied_at[2] = 1.0  # the home of the classic queue
    message = Message(
        name=b"p0.1.1",
        stream="p0.1",
        serial=1,
        route=ROUTES["chores"],
        body=b"p0.1.1 ",
        persistent=True,
        priority=0,
        ttl_s=None,
        incarnation=1,
        sent_at=0.0,
    )
    message.answer = "ack"
    history.messages[message.name] = message
    history.verify()
    with pytest.raises(Violated, match="no node has failed"):
        check_nothing_lost(history)
