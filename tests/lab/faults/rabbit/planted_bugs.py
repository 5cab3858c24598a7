"""A RabbitMQ server that is wrong in one place: to show that the simulation would have noticed.

Each bug is one function of minirabbit, replaced while a seed runs; its docstring says which promise it breaks.  The server
has no switch for it, and whoever adds a promise to the scenario adds here the bug that breaks it.

    bug            registers a wrong function in place of one that keeps a promise
    judge_planted  runs one seed with one bug; it is a top-level function, because the runner sends it to other processes
"""

from collections.abc import Callable, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from unittest.mock import patch

from lab.faults.rabbit import host as simulated_rabbit
from lab.faults.rabbit.clients import Pace
from lab.faults.rabbit.simulated import drawn_plan, rabbit_run
from minirabbit.broker import Broker
from minirabbit.connections.confirms import Answer, Confirms
from minirabbit.queues.held_letters import HeldLetters
from minirabbit.queues.queue import Queue
from minirabbit.queues.waiting import FarNumbers, Line
from minirabbit.store.housekeeping import Housekeeping
from minirabbit.store.log_end import LogEnd
from minirabbit.store.message_log import MessageLog
from minirabbit.store.recovery import Recovery
from minirabbit.store.segment import Segment
from minirabbit.virtual_host import VirtualHost


@dataclass(frozen=True)
class Bug:
    """`owner.name` is replaced by `wrong`, which gets the honest function as its first argument.

    told     words that the failure must contain, to show that it comes from this bug
    seeds    how many of the first seeds are enough to catch it
    plan     what the scenario must do for the promise to matter
    segment  octets in a segment of the message log
    """

    owner: object
    name: str
    wrong: Callable[..., object]
    told: str
    seeds: int
    plan: Mapping[str, object]
    segment: int


BUGS: dict[str, Bug] = {}


def bug(owner, name, *, told, seeds=10, segment=16_000_000, **plan):
    """Return a decorator that registers a replacement for `owner.name`.  The function's name becomes the bug's."""

    def plant(wrong):
        BUGS[wrong.__name__] = Bug(owner, name, wrong, told, seeds, plan, segment)
        return wrong

    return plant


@contextmanager
def planted(entry):
    """Plant this bug in the server, until the end of the block."""
    honest = getattr(entry.owner, entry.name)

    def wrong(*arguments, **named):
        return entry.wrong(honest, *arguments, **named)

    with (
        patch.object(entry.owner, entry.name, wrong),
        patch.object(simulated_rabbit, "SEGMENT_BYTES", (entry.segment,)),
    ):
        yield


async def judge_planted(world, name):
    """Run `judge_rabbit` with one bug."""
    entry = BUGS[name]
    with planted(entry):
        plan = replace(drawn_plan(world.random("plan")), **entry.plan)
        return await rabbit_run(world, simulated_rabbit.minirabbit, plan)


POWER, KILL = ("power_failure",), ("kill",)
BUSY = {"rounds": 15, "publishers": 3, "load_s": (0.1, 0.5), "double_kill_chance": 0.0}
MIXED = Pace(think_s=0.05, at_once=5, persistent=0.5, transactions=0.0)
HASTY = Pace(think_s=0.05, at_once=20, transactions=0.0, rejects=0.4)

# Confirms


@bug(LogEnd, "mark", told="is lost", faults=POWER)
def a_confirm_does_not_wait_for_its_fsync(honest, self, batch):
    """Kept: what was confirmed is on the disk."""
    self._last_marked = self.durable_batch = batch
    self._on_durable(batch)


@bug(Confirms, "take", told="is lost", faults=POWER, pace=MIXED, **BUSY)
def an_ack_for_many_covers_what_is_on_its_way_to_the_disk(honest, self):
    """Kept: `multiple` reaches no further than the first message that waits."""
    safe, self._safe = self._safe, []
    refused, self._refused = self._refused, []
    if safe:
        self._waiting.clear()
    return [Answer(False, tag, False) for tag in refused] + [Answer(True, tag, True) for tag in sorted(safe)[-1:]]


# What was settled


@bug(Recovery, "_settled_in", told="it had been settled there", faults=KILL)
def acknowledgements_are_forgotten_at_the_start(honest, self, segment, queue):
    """Settled: what was acknowledged does not come again."""
    return set()


@bug(
    Housekeeping,
    "_unneeded",
    told="it had been settled there",
    faults=KILL,
    segment=2000,
    routes=("ranks", "trials"),
    rounds=8,
)
def a_note_goes_before_the_message_that_it_is_about(honest, self):
    """Settled, long ago too: the note that a message is gone must outlive the message."""
    return [segment for segment in self._log.segments[:-1] if not segment.alive]


@bug(MessageLog, "settle_many", told="had been taken out", faults=KILL)
def a_purge_is_not_written(honest, self, numbers, queue):
    """Settled: what was purged does not come back."""


@bug(Broker, "forget", told="was deleted, and is there again", faults=KILL)
def a_deletion_is_not_written(honest, self, kind, key):
    """Settled: a queue that was deleted is gone."""


# What is kept


@bug(Segment, "settle", told="is lost", segment=2000, routes=("news",), rounds=6)
def a_body_is_freed_while_another_queue_holds_it(honest, self, queue, numbers):
    """Kept: a message in several queues is there until the last of them has settled it."""
    honest(self, queue, numbers)
    self.alive = self.held.get(queue, 0)


@bug(Broker, "end_turn", told="nor, as a dead letter", faults=KILL, routes=("delay",), rounds=6)
def a_dead_letter_is_written_after_its_message_is_gone(honest, self):
    """Kept: a crash leaves a message in its queue or in that for dead letters."""
    self.store.flush()
    self.bury()


@bug(VirtualHost, "forward_letter", told="nor, as a dead letter", routes=("claims",), pace=HASTY)
def a_dead_letter_is_given_up_when_its_target_is_full(honest, self, queue, letter, reached):
    """Kept: with at-least-once, a dead letter waits until its target has room."""
    honest(self, queue, letter, reached)
    return ""


@bug(HeldLetters, "recover", told="nor, as a dead letter", faults=KILL, routes=("claims",), pace=HASTY)
def held_dead_letters_are_forgotten_at_the_start(honest, self, recovered):
    """Kept: a dead letter that waits for its target survives a crash."""


@bug(VirtualHost, "restore_binding", told="came back as unroutable", faults=KILL, routes=("news",))
def bindings_are_forgotten_at_the_start(honest, self, key, value):
    """Kept: what is declared durable is there after a restart."""


# Once, and in order


@bug(Line, "put_back", told="came before it", routes=("news",))
def what_is_given_back_goes_to_the_tail(honest, self, entry):
    """Order: a message comes back to its old place."""
    self.near.append(entry)


@bug(FarNumbers, "prepend", told="came before it", routes=("news",), pace=HASTY)
def what_is_paged_out_goes_to_the_tail(honest, self, number):
    """Order: a message keeps its place when it leaves memory."""
    self.append(number)


@bug(Queue, "_note_return", told="does not say `redelivered`")
def a_second_delivery_looks_like_the_first(honest, self, entry):
    """Once: a message that was delivered before says so."""


@bug(Recovery, "_take", told="does not say `redelivered`", faults=KILL)
def a_recovered_message_looks_new(honest, self, *arguments):
    """Once: after a crash nobody knows what had been delivered, so everything says `redelivered`."""
    honest(self, *arguments)
    self.doubtful_below = 0


@bug(Queue, "recover", told="has priority", faults=KILL, routes=("ranks",))
def priorities_are_forgotten_at_the_start(honest, self, recovered):
    """Order: what is more urgent comes first, also after a restart."""
    for numbers in [*recovered.numbers.values()][1:]:
        recovered.numbers[0] = recovered.numbers.get(0, numbers[:0]) + numbers
    recovered.numbers = {0: recovered.numbers[0]} if 0 in recovered.numbers else recovered.numbers
    honest(self, recovered)


# Time and limits


@bug(Queue, "_drop_expired", told="its time to live had ended", routes=("fresh",))
def an_expired_message_is_delivered(honest, self, spare=0):
    """Time: nothing is delivered after its time to live."""
    return True


@bug(Queue, "read_back", told="its time to live had ended", faults=KILL, routes=("fresh",))
def a_time_to_live_begins_anew_at_the_start(honest, self, message, expires_at_ms, deliveries, priority):
    """Time: the clock of a message goes on while the server is down."""
    return honest(self, message, expires_at_ms and expires_at_ms + 5000, deliveries, priority)


@bug(MessageLog, "note_delivery", told="x-delivery-count is", faults=KILL, routes=("trials",))
def returns_are_forgotten_at_the_start(honest, self, number, queue, deliveries):
    """Limits: a quorum queue counts all returns of a message, also those before a restart."""
