"""A laptop's life: all nodes sleep, stand still, or have their wall clock set.  Then the machine restarts."""

import asyncio
import signal
import time
from functools import partial

from chaos.clocks import NIGHT_S
from chaos.frame import wait_until
from chaos.planted import Change
from minirabbit.cluster.home import Home
from minirabbit.cluster.log_time import LogTime
from minirabbit.cluster.member import Member
from minirabbit.server import Server
from minirabbit.virtual_host import VirtualHost
from tests.contracts.cases import Scenario
from tests.contracts.servers.rabbit.lifecycle import HOUR_MS, KINDS, One, Three, pass_a_night
from tests.contracts.servers.rabbit.subjects import TO_DEAD, declare

NIGHT_MS = NIGHT_S * 1000
REJOIN_S = 3


async def shutdown(subject):
    for name in subject.hosts:
        subject.world.signal(name, signal.SIGTERM)
    await wait_until("the stop", lambda: not any(map(subject.runs, subject.hosts)), 5)


async def power_loss(subject):
    for name in subject.hosts:
        subject.world.power_loss(name)


async def sleep(subject):
    pass_a_night(subject, subject.hosts)
    await asyncio.sleep(REJOIN_S)


async def pause(subject):
    """The nodes stand still for longer than a lease, and go on one after the other.  The leader is the first."""
    if len(subject.hosts) > 1:
        await subject.elect("n1")
    for name in subject.hosts:
        subject.world.pause(name)
    await asyncio.sleep(8)
    for name in subject.hosts:
        subject.world.resume(name)
        await asyncio.sleep(0.3)
    await asyncio.sleep(REJOIN_S)


def set_clocks(subject, offset_ms):
    for name in subject.hosts:
        subject.world.set_clock(name, offset_ms)


async def counts(subject):
    """Return the number of ready messages in each queue.  Asking renews a queue's `x-expires`."""
    return {name: await subject.count(name) for name in list(subject.broker.virtual_hosts["/"].queues)}


async def publish(subject, queue, arguments):
    async with subject.client() as client:
        await declare(client, queue, arguments)
        await subject.confirmed(client, queue, [b""])


async def transient_queues(interruption, subject):
    """Transient queues survive until the restart.  A cluster closes its clients, so what depends on them ends."""
    await subject.start()
    for name in subject.hosts:
        channel = await subject.channel(name)
        await channel.declare_queue(name, durable=False)
        await channel.publish(b"ready", routing_key=name)
    await publish(subject, "durable", {"x-message-ttl": 2 * NIGHT_MS, "x-expires": 2 * NIGHT_MS})
    await publish(subject, "stale", {"x-message-ttl": 5000})
    await publish(subject, "unused", {"x-expires": 5000})
    client = await subject.connect()
    await client.call("queue.declare", 0, "exclusive", False, False, True, False, False, {})
    await client.call("queue.declare", 0, "auto-delete", False, False, False, True, False, {})
    await client.call("queue.declare", 0, "consumed", False, False, False, False, False, {"x-expires": HOUR_MS})
    await subject.confirmed(client, "consumed", [b"unacknowledged"])
    for queue in "auto-delete", "consumed":
        await subject.take_all(client, queue)

    await interruption(subject)
    if len(subject.hosts) == 1:
        await client.close()
    durable = {"durable": 1, "stale": 0}
    transient = dict.fromkeys([*subject.hosts, "consumed"], 1)
    assert subject.broker.virtual_hosts["/"].queues.keys() == {*durable, *transient}
    assert await counts(subject) == durable | transient

    await client.hang_up()
    await shutdown(subject)
    await subject.start()
    assert await counts(subject) == durable


async def check_time_of_death(subject, offset_ms):
    channel = await subject.channel("n1")
    for kind, arguments in KINDS.items():
        await publish(subject, f"brief {kind}", {**arguments, **TO_DEAD, "x-message-ttl": 50})
        await asyncio.sleep(0.2)
        letter = await channel.get("dead", no_ack=True)
        assert letter, f"a message of a {kind} queue outlives its time"
        (death,) = letter.properties.headers["x-death"]
        assert abs(death["time"] - time.time() - offset_ms / 1000) < 5, f"a {kind} queue says a wrong time"


async def publish_for_an_hour(subject):
    for kind, arguments in KINDS.items():
        await publish(subject, kind, {**arguments, "x-message-ttl": HOUR_MS, "x-expires": 2 * HOUR_MS})


async def restart_at(subject, stop, offset_ms):
    """Let the wall clocks reach this offset while all nodes are stopped.  Return what `publish_for_an_hour` has left."""
    await stop(subject)
    set_clocks(subject, offset_ms)
    await subject.start()
    found = await counts(subject)
    return [found.get(kind) for kind in KINDS]


async def a_step(step_ms, subject):
    """Messages from before and after a step live for their hour, through restarts and a second step."""
    await subject.start()
    await (await subject.channel("n1")).declare_queue("dead", durable=True)
    await publish_for_an_hour(subject)
    for offset_ms, messages in (step_ms, 2), (2 * step_ms, 3):
        set_clocks(subject, offset_ms)
        await publish_for_an_hour(subject)
        await check_time_of_death(subject, offset_ms)
        assert await restart_at(subject, shutdown, offset_ms) == [messages] * 2, "messages have expired early"
    assert await restart_at(subject, shutdown, offset_ms + HOUR_MS) == [0, 0], "messages outlive their time"
    await check_time_of_death(subject, offset_ms + HOUR_MS)


async def a_step_just_before(stop, wait_s, subject):
    """No client does anything between the step and the stop."""
    await subject.start()
    await publish_for_an_hour(subject)
    set_clocks(subject, NIGHT_MS)
    await asyncio.sleep(wait_s)
    assert await restart_at(subject, stop, NIGHT_MS) == [1, 1], "messages have expired early"


def on_both(scenarios):
    subjects = {"one node": One, "three nodes": Three}
    return {f"{size}: {name}": Scenario(subjects[size], run) for size in subjects for name, run in scenarios.items()}


CLOCKS = on_both(
    {
        "queues in a sleep": partial(transient_queues, sleep),
        "queues in a pause": partial(transient_queues, pause),
        "deadlines after a step forward": partial(a_step, NIGHT_MS),
        "deadlines after a step back": partial(a_step, -NIGHT_MS),
        "a power loss after a step": partial(a_step_just_before, power_loss, 1),
    }
)
STOPS = on_both({"a shutdown right after a step": partial(a_step_just_before, shutdown, 0)})

STEP_NOT_STORED = Change(Server._on_wall_step, "self._folder.log.note_wall_step(step_ms)", "pass")
# fmt: off
PLANTED_BUGS = {
    "CLOCKS, an unmarked join": ("three nodes: queues in a sleep",
                                 Change(Member.join, "self._kind_of_join()", '"join_whole"')),
    "CLOCKS, a deleted queue returns": ("three nodes: queues in a pause",
                                        Change(Home.remove, "self._deleted[proxy.number] = proxy.durable", "pass")),
    "CLOCKS, a step forward": ("one node: deadlines after a step forward", STEP_NOT_STORED),
    "CLOCKS, a step back": ("one node: deadlines after a step back", STEP_NOT_STORED),
    "CLOCKS, x-death": ("one node: deadlines after a step forward",
                        Change(VirtualHost.wall_ms, " + self.broker.wall_step_ms", "")),
    "CLOCKS, a step and the Raft log": ("three nodes: deadlines after a step forward",
                                        Change(Member.record_clock, "self.leader == self.id", "False")),
    "CLOCKS, a step that is not applied yet": ("three nodes: a power loss after a step",
                                               Change(LogTime.on_saved, "_saved_index = index", "_saved_index = 0")),
}
# fmt: on
