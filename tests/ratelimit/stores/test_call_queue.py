"""When a call that waits for a connection gives up.  The waits are counted, so no time passes."""

import pytest

from ratelimit.stores.call_queue import CallQueue
from ratelimit.stores.redis_link import StoreUnavailable


class LateTurn:
    """A turn that comes after twenty steps.  Meanwhile, Redis answers another call in the steps `answered`."""

    def __init__(self, queue, answered):
        self.queue = queue
        self.answered = answered
        self.steps = 0

    def wait(self, step_s):
        self.steps += 1
        if self.steps in self.answered:
            self.queue.answers += 1
        return self.steps == 20


def test_short_silences_do_not_add_up():
    queue = CallQueue(1, silence_s=4)
    turn = LateTurn(queue, answered=[4, 8, 12, 16])
    queue._wait(queue.new_call(), turn, step_s=1)
    assert turn.steps == 20


def test_a_call_gives_up_when_redis_has_been_silent_since_its_last_answer():
    queue = CallQueue(1, silence_s=4)
    turn = LateTurn(queue, answered=[3])
    with pytest.raises(StoreUnavailable, match="no free connection for 4 s"):
        queue._wait(queue.new_call(), turn, step_s=1)
    assert turn.steps == 3 + 4
