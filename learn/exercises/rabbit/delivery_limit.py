"""The exercise `delivery-limit`: a quorum queue decides whether a failed message is requeued or dead-lettered."""

import asyncio
import json
from collections.abc import Callable
from contextlib import closing
from random import Random
from typing import TYPE_CHECKING

from chaos.frame import Violated
from chaos.rabbit.host import OPERATOR_PORT
from minirabbit.client.channel import Channel
from minirabbit.queues import quorum_queue
from simulation.world import World

from ..exercise import Arguments, Exercise, Real, Scene, Story, Variant
from .harness import HOST, real_channel, simulated_channel

if TYPE_CHECKING:
    from ..real_lab import RealLab


def gives_up(failures: int, limit: int | None) -> bool:
    """Return True if a quorum queue drops a message whose delivery has just failed, and False if it requeues it.

    A dropped message goes to the dead-letter queue, if any.  Drop it only if the limit allows no further requeue.

    failures   how many deliveries of this message have failed, including this one; so it is 1 or more
    limit      how often a message may be requeued: 0 or more, or None if the queue has no limit.  An operator can set
               or change the limit at any time, and it then holds for the messages in the queue too
    """
    raise NotImplementedError


HINTS = (
    "Take a limit of 2, and write down each delivery and each requeue.  Which failure would need a third requeue?",
    "A limit of 0 is a limit, and None is no limit.  In Python, `if limit:` cannot tell them apart.",
    "A message may have failed ten times before an operator sets a limit of 2.  So `==` is not enough.",
)


# The story


class Worker:
    """A worker that takes the one job of a quorum queue.  The queue's dead letters go to the queue `dead`."""

    def __init__(self, channel: Channel, say: Callable[[str], None], queue: str) -> None:
        self._channel = channel
        self._say = say
        self._queue = queue

    async def begin(self, limit: int | None) -> None:
        """Declare the queues, and publish the job."""
        arguments: dict[str, str | int] = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
        arguments |= {"x-queue-type": "quorum"} | ({} if limit is None else {"x-delivery-limit": limit})
        await self._channel.declare_queue("dead", durable=True)
        await self._channel.declare_queue(self._queue, durable=True, arguments=dict(arguments))
        await self._channel.publish(b"the job", routing_key=self._queue)
        has = "no delivery limit" if limit is None else f"a delivery limit of {limit}"
        self._say(f"A job is published to the queue `{self._queue}`, which has {has}.")

    async def fail(self, first: int, last: int, allowed: str) -> None:
        """Reject the deliveries with these numbers.  Raises Violated if one does not come, although that is `allowed`."""
        for number in range(first, last + 1):
            if (job := await self._channel.get(self._queue)) is None:
                self._tell_failures(first, number - 1)
                raise Violated(f"The worker never gets delivery {number} of a job, although {allowed}.")
            job.reject(requeue=True)
        self._tell_failures(first, last)

    async def finish(self, number: int, allowed: str) -> None:
        """Acknowledge the delivery with this number.  Raises Violated if it does not come."""
        if (job := await self._channel.get(self._queue)) is None:
            raise Violated(f"A job is never done: it is dead-lettered before delivery {number}, although {allowed}.")
        job.ack()

    async def expect_no_more(self, seen: str) -> None:
        """Raise Violated with the sentence `seen` if the job comes again."""
        if await self._channel.get(self._queue):
            self._say("The worker gets the job again.")
            raise Violated(seen)

    def _tell_failures(self, first: int, last: int) -> None:
        if first <= last:
            which = f"Delivery {first} fails" if first == last else f"Deliveries {first} to {last} fail"
            self._say(f"{which}, and the worker asks for a requeue.")


async def the_last_attempt_succeeds(world: World, story: Story) -> None:
    """Let a job need all the requeues that its limit allows."""
    async with simulated_channel(world) as channel:
        worker = Worker(channel, story.say, "mails")
        await worker.begin(limit=2)
        await worker.fail(1, 2, "the limit allows 2 requeues")
        story.say("The mail server works again.")
        await worker.finish(3, "the limit allows 2 requeues")


async def a_job_always_fails(world: World, story: Story) -> None:
    """Let a poison message use up its limit."""
    async with simulated_channel(world) as channel:
        worker = Worker(channel, story.say, "mails")
        await worker.begin(limit=2)
        await worker.fail(1, 3, "the limit allows 2 requeues")
        await worker.expect_no_more("A poison message reaches the worker for the fourth time, although the limit is 2.")


async def a_job_must_not_be_repeated(world: World, story: Story) -> None:
    """Use a limit of 0 for a job that is not idempotent."""
    async with simulated_channel(world) as channel:
        worker = Worker(channel, story.say, "payments")
        await worker.begin(limit=0)
        story.say("The worker charges a card, but the bank's reply is lost.")
        await worker.fail(1, 1, "it was published")
        await worker.expect_no_more("A card is charged twice, although the queue allows no requeue.")


async def an_operator_sets_a_limit(world: World, story: Story) -> None:
    """Let a job fail often in a queue without a limit, until a policy gives the queue one."""
    async with simulated_channel(world) as channel:
        worker = Worker(channel, story.say, "mails")
        await worker.begin(limit=None)
        await worker.fail(1, 25, "the queue has no limit")
        await channel.declare_queue("mails", passive=True)  # the reply shows that the last requeue has happened
        reader, writer = await asyncio.open_connection(HOST, OPERATOR_PORT)
        with closing(writer):
            writer.write(json.dumps(["set_policy", ["mails", {"delivery-limit": 5}]]).encode() + b"\n")
            await reader.readline()
        story.turning_point("An operator notices the loop, and sets a delivery limit of 5.")
        await worker.fail(26, 26, "the queue had no limit until now")
        await worker.expect_no_more("A poison message is still redelivered, although an operator has set a limit.")


# The cases


def judge(answer: bool, failures: int, limit: int | None) -> str | None:
    """Return what is wrong with a decision, or None."""
    if limit is None:
        return "This queue has no limit, so it never gives up." if answer else None
    requeues_left = limit - (failures - 1)
    if answer and requeues_left == 1:
        return Variant("A known variant limits the deliveries.  This task limits the requeues, and one is left.")
    if answer and requeues_left > 0:
        return f"The message was requeued {failures - 1} time(s) so far, and the limit allows more."
    if not answer and requeues_left <= 0:
        return f"The message was requeued {failures - 1} time(s) so far, and the limit allows no more."
    return None


CASES = {
    "the first failure": (1, 3),
    "the last requeue that is allowed": (3, 3),
    "the limit is used up": (4, 3),
    "no requeue is allowed": (1, 0),
    "the queue has no limit": (1000, None),
    "the limit was lowered": (9, 2),
}


def draw(random: Random) -> Arguments:
    """Return a random count and limit."""
    return random.randint(1, 25), random.choice((None, *range(25)))


# Real processes


async def kill_between_two_failures(lab: RealLab) -> None:
    """Kill the broker while a poison message has one requeue left.  Its count must survive that."""
    async with real_channel(lab) as channel:
        worker = Worker(channel, lab.say, "poisoned")
        await worker.begin(limit=2)
        await worker.fail(1, 1, "it was published")
        await channel.publish(b"", routing_key="dead", delivery_mode=2)  # its confirm shows that the count is written
    await lab.do("kill", "rabbit")
    await lab.do("start", "rabbit")
    async with real_channel(lab) as channel:
        worker = Worker(channel, lab.say, "poisoned")
        await worker.fail(2, 3, "the limit allows 2 requeues")
        await worker.expect_no_more("A poison message reaches the worker for the fourth time, although the limit is 2.")


REAL = Real(
    "rabbit",
    kill_between_two_failures,
    project="""
        [rabbit]
        queues.jobs = { arguments = { x-queue-type = "quorum", x-delivery-limit = 2 } }
    """,
    to_try="amqp-publish -u amqp://127.0.0.1:{port} -r jobs -b poison\n"
    "mini rabbit consume jobs --count 1 --requeue --timeout 1 --address {port}\n# repeat it until nothing comes",
)

EXERCISE = Exercise(
    rule=quorum_queue.gives_up,
    blank=gives_up,
    examples=((1, 5), (9, 5)),
    hints=HINTS,
    scenes=(
        Scene(the_last_attempt_succeeds),
        Scene(a_job_always_fails),
        Scene(a_job_must_not_be_repeated),
        Scene(an_operator_sets_a_limit),
    ),
    judge=judge,
    cases=CASES,
    draw=draw,
    real=REAL,
)
