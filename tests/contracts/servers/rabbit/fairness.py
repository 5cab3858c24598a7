"""The greedy connections and the background jobs of minirabbit.  Empty bodies give the most work for a byte."""

import asyncio

from chaos.frame import wait_until
from chaos.rabbit.queues import count_ready
from chaos.rabbit.wire import CHANNEL, METHOD, Client, content, frame, method
from tests.contracts.cases import Job
from tests.contracts.servers.rabbit.subjects import PERSISTENT, TO_DEAD, Rabbit, declare

JOB_S = 2.0  # of virtual time
SPARE = [f"spare{number}" for number in range(10)]


class Greedy(Client):
    """A client that sends many methods in one write, and does not parse its deliveries."""

    async def flood(self, count, exchange="", properties=PERSISTENT):
        publish = frame(METHOD, CHANNEL, method("basic.publish", 0, exchange, "q", False, False))
        self._write((publish + content(b"", properties)) * count)
        await self.round_trip()

    async def consume(self, count):
        await self.call("basic.consume", 0, "q", "c", False, False, False, False, {})
        delivery = frame(METHOD, CHANNEL, method("basic.deliver", "c", 1, False, "", "q")) + content(b"", PERSISTENT)
        await self._reader.readexactly(count * len(delivery))
        await self.call("basic.cancel", "c", False)

    async def probe(self):
        """Send a small request, and read the oldest reply that is still to come."""
        self.send("basic.qos", 0, 0, False)
        await self._reader.readexactly(len(frame(METHOD, CHANNEL, method("basic.qos-ok"))))

    async def round_trip(self):
        await self.call("basic.qos", 0, 0, False)


class Large(Rabbit):
    """A server with its own sizes, and a greedy client."""

    segment_bytes, look_every_s = 16 * 1024 * 1024, 10.0
    greedy: Greedy

    async def prober(self):
        """Keep three requests under way.

        The client and the network share the server's event loop, so a round trip lasts seven turns of the server.  With a
        process of its own, the client would wait for two or three.
        """
        client = await self.connect(Greedy)
        for _ in range(2):
            client.send("basic.qos", 0, 0, False)
        return client.probe

    def queue(self, name="q"):
        return self.broker.virtual_hosts["/"].queues[name]

    async def until(self, reached):
        await wait_until("the end of the job", reached, JOB_S, poll_s=0.005)


class Compacting(Large):
    segment_bytes, look_every_s = 3 * 1024 * 1024, 0.02


def job(prepare, run, subject=Large, constant=False):
    """Return a Job with a quiet time before it, from which the contract learns what a probe itself takes."""

    async def wait_and_run(subject):
        await asyncio.sleep(0.015)
        await run(subject)

    return Job(subject, prepare, wait_and_run, constant)


def backlog(count, arguments=None, properties=PERSISTENT):
    """Return what fills the queue `q`."""

    async def prepare(subject):
        subject.greedy = await subject.connect(Greedy)
        await declare(subject.greedy, "q", arguments)
        await declare(subject.greedy, "dead")
        await subject.greedy.flood(count, properties=properties)

    return prepare


def unacknowledged(count, arguments=None):
    """Return what lets the greedy client hold so many deliveries."""

    async def prepare(subject):
        await backlog(count, arguments)(subject)
        if arguments == {"x-queue-type": "quorum"}:  # without a limit of its own, the consumer would get 2,000
            await subject.greedy.call("basic.qos", 0, count, False)
        await subject.greedy.consume(count)

    return prepare


def sending(*arguments, ready):
    """Return what sends a method.  The reply to the next one must show that it is done: so many messages are ready."""

    async def run(subject):
        subject.greedy.send(*arguments)
        assert (await count_ready(subject.greedy, "q"))[0] == ready
        assert not subject.queue().unacked

    return run


async def reject_one_by_one(subject):
    for tag in range(1, 1001):
        subject.greedy.send("basic.reject", tag, False)
    assert (await count_ready(subject.greedy, "dead"))[0] == 1000


async def hang_up(subject):
    await subject.greedy.hang_up()
    await subject.until(lambda: not subject.queue().unacked)


async def close(subject):
    await subject.greedy.close()
    assert not subject.queue().unacked


async def bind_many(subject):
    await backlog(0)(subject)
    for number in range(200):
        await declare(subject.greedy, f"q{number}")
        await subject.greedy.call("queue.bind", 0, f"q{number}", "amq.fanout", "", False, {})


def expiring(count, arguments):
    """Return a job in which many messages have expired behind one that lives on.  Then that one is taken."""

    async def prepare(subject):
        await backlog(1, arguments)(subject)
        await subject.greedy.flood(count, properties={**PERSISTENT, "expiration": "1"})
        await asyncio.sleep(0.01)

    async def run(subject):
        await subject.greedy.call("basic.get", 0, "q", True)
        await subject.until(lambda: not subject.queue().ready_count)

    return job(prepare, run)


async def page_out(subject):
    subject.broker.alarms.paging_ratio = 1e-9
    subject.servers[subject.hosts[0]].received_bytes = (
        2**30
    )  # so the server looks at its memory now, and not within a second
    await subject.until(lambda: not any(subject.queue().in_memory()))


async def fill_a_segment(subject):
    """The first segment has a few messages of `q`, and many of the spare queues."""
    await backlog(100)(subject)
    for name in SPARE:
        await declare(subject.greedy, name)
        await subject.greedy.call("queue.bind", 0, name, "amq.fanout", "", False, {})
    while len(subject.broker.store.segments) < 2:
        await subject.greedy.flood(1000, "amq.fanout")


async def compact(subject):
    for name in SPARE:
        await subject.greedy.call("queue.delete", 0, name, False, False, False)
    await subject.until(lambda: subject.broker.store.segments[0].fixed)


async def declare_many(subject):
    for number in range(700):
        subject.greedy.send("queue.declare", 0, f"q{number}", False, True, False, False, True, {})
    await subject.greedy.round_trip()


FAIRNESS = {
    # Connections
    "a publisher": job(backlog(0), lambda subject: subject.greedy.flood(12_000)),
    "a wide fanout": job(bind_many, lambda subject: subject.greedy.flood(60, "amq.fanout")),
    "a consumer of a long queue": job(backlog(7000), lambda subject: subject.greedy.consume(7000)),
    "one ack for many": job(unacknowledged(25_000), sending("basic.ack", 25_000, True, ready=0)),
    "one requeue for many": job(unacknowledged(16_000), sending("basic.nack", 0, True, True, ready=16_000)),
    "one rejection for many": job(unacknowledged(1400, TO_DEAD), sending("basic.nack", 0, True, False, ready=0)),
    "many rejections": job(unacknowledged(1000, TO_DEAD), reject_one_by_one),
    "many declarations": job(backlog(0), declare_many),
    "hanging up with many deliveries": job(unacknowledged(16_000), hang_up),
    "closing with many deliveries": job(unacknowledged(5000, {"x-queue-type": "quorum"}), close),
    "purge": job(backlog(5000), sending("queue.purge", 0, "q", False, ready=0), constant=True),
    # Background jobs
    "expiry": expiring(10_000, {}),
    "dead-lettering": expiring(1400, TO_DEAD),
    "paging": job(backlog(8000, properties={}), page_out),
    "compaction": job(fill_a_segment, compact, Compacting),
}
