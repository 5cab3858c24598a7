"""minirabbit's cases for graceful shutdown, clocks, DNS and readiness, for one node and for three."""

import asyncio
import signal
import time
from functools import partial

from chaos.clocks import DRIFT_MAX, NIGHT_S
from chaos.frame import wait_until
from chaos.planted import Change
from chaos.rabbit.queues import count_ready
from chaos.rabbit.wire import Client
from minirabbit.broker import Broker
from minirabbit.client import connect
from minirabbit.client_socket import Client as ClientSocket
from minirabbit.cluster.consensus import Consensus
from minirabbit.cluster.letter_intake import LetterIntake
from minirabbit.cluster.links import Links
from minirabbit.cluster.member import Member
from minirabbit.cluster.server import ClusterServer
from minirabbit.cluster.transit import Transit
from minirabbit.resources.machine import SteadyClock
from minirabbit.server import Server
from serving.clock import RunningTime
from tests.contracts.cases import Clocks, Names, Ready, Scenario, Stop
from tests.contracts.servers.rabbit.cluster import MEMBERS, QUORUM, ThreeNodes
from tests.contracts.servers.rabbit.subjects import PORT, TO_DEAD, Rabbit, declare

LETTERS, LETTER_EVERY_MS = 200, 10
HOUR_MS = 3_600_000


class One(Rabbit):
    segment_bytes, look_every_s = 100_000, 10.0

    def __init__(self, world):
        super().__init__(world)
        self._connections = []  # the loop alone would not keep their tasks alive

    async def channel(self, name, heartbeat_s=0):
        self._connections.append(await connect(f"amqp://{name}", heartbeat_s=heartbeat_s))
        return await self._connections[-1].channel()

    async def count(self, queue):
        async with self.client() as client:
            return (await count_ready(client, queue))[0]


class Three(ThreeNodes, One):
    def is_whole(self):
        peers = [peer for name in self.serving() for peer in self.member(name).peers.values()]
        return [peer.is_linked for peer in peers] == [True] * 6


# -- stops ----------------------------------------------------------------------------------------------------------------


async def each_in_turn(subject):
    for name in subject.hosts:
        await subject.stop(name)
        await asyncio.sleep(0.2)
        await subject.start(name)


async def all_at_once(subject):
    """The target's home, n1, starts last.  Before it has joined, it is stopped once more."""
    for name in subject.hosts:
        subject.world.signal(name, signal.SIGTERM)
    await wait_until("the stop", lambda: not any(map(subject.runs, subject.hosts)), 5)
    subject.launch("n1")
    await asyncio.sleep(0.5)
    await subject.stop("n1")
    for names in filter(None, [subject.hosts[1:], ["n1"]]):
        await subject.start(*names)


async def one_after_the_other(subject):
    """The source's home stops last, and has no majority before that."""
    for name in subject.hosts:
        await subject.stop(name)
        await asyncio.sleep(0.3)
    await subject.start()


async def dead_letters(source, target, subject):
    """Messages expire all through each kind of stop."""
    await subject.start()
    await (await subject.channel("n1")).declare_queue("dead", durable=True, arguments=target)
    for restart in (each_in_turn, all_at_once, one_after_the_other):
        channel = await subject.channel(subject.hosts[-1])
        await channel.declare_queue("wait", durable=True, arguments={**source, **TO_DEAD})
        send = partial(channel.send, routing_key="wait", delivery_mode=2)
        await asyncio.gather(*(send(b"%d" % each, expiration=str(each * LETTER_EVERY_MS)) for each in range(LETTERS)))
        await asyncio.sleep(0.1)
        await restart(subject)
        await asyncio.sleep(LETTERS * LETTER_EVERY_MS / 1000)
        async with subject.client() as client:
            arrived = sorted(int(each.body) for each in await subject.take_all(client, "dead"))
            client.send("basic.ack", 0, True)
        assert len(set(arrived)) == LETTERS, f"{restart.__name__} loses letters"
        assert len(arrived) == LETTERS or (restart is not each_in_turn and not source), "letters have come twice"


async def last_acks(subject):
    """A node gets acks just before its stop, while the home of their queue lags."""
    await subject.start()
    await subject.elect("n3")
    await (await subject.channel("n2")).declare_queue("q", durable=True)
    client = await subject.connect()
    await subject.confirmed(client, "q", [b"x"])
    await subject.take_all(client, "q")
    subject.world.network.slow("n1", "n2", 0.3)
    client.send("basic.ack", 0, True)
    await asyncio.sleep(0.01)
    await subject.stop("n1")
    assert await subject.count("q") == 0, "an acknowledged message is back"


KINDS = {"classic": {}, "quorum": QUORUM}
STOPS = {
    "one node": Stop(One, within_s=3),
    "three nodes": Stop(Three, within_s=4),
    "one node: dead letters": Scenario(One, partial(dead_letters, QUORUM, {})),
    "three nodes: the last acks": Scenario(Three, last_acks),
    **{
        f"three nodes: dead letters from {source} to {target}": Scenario(
            Three, partial(dead_letters, KINDS[source], KINDS[target])
        )
        for source in KINDS
        for target in KINDS
    },
}


# -- clocks ---------------------------------------------------------------------------------------------------------------


async def a_message_expires(subject):
    async with subject.client() as client:
        await declare(client, "brief", {**QUORUM, "x-message-ttl": 200})
        await subject.confirmed(client, "brief", [b""])
    await asyncio.sleep(0.3)
    assert await subject.count("brief") == 0, "a message outlives its time"


async def wait_ten_minutes(subject):
    """Publish a message that is dead-lettered in ten minutes."""
    async with subject.client() as client:
        await declare(client, "dead", QUORUM)
        await declare(client, "wait", {**QUORUM, **TO_DEAD, "x-message-ttl": 600_000})
        await subject.confirmed(client, "wait", [b""])


async def a_leader_with_a_wrong_clock(subject):
    await subject.start()
    await subject.elect("n1")
    await wait_ten_minutes(subject)
    for offset_ms, words in ((HOUR_MS, "3600 s ahead"), (-HOUR_MS, "3600 s behind")):
        await subject.stop("n2")
        subject.world.set_clock("n2", offset_ms)
        await subject.start("n2")
        for leader in ("n2", "n3", "n1"):
            await subject.elect(leader)
            await a_message_expires(subject)
        assert await subject.count("wait") == 1, "a message has expired early"
        assert subject.said(f"clock of n2 is {words}")


class ThreeWithSnapshots(Three):
    options = f"{MEMBERS} --cluster-snapshot-after 1000"


async def folders_from_the_future(subject):
    """Timers run, the time of a stop counts, and a dead letter says the right time."""

    async def restart(offset_ms):
        await subject.stop()
        for name in subject.hosts:
            subject.world.set_clock(name, offset_ms)
        await subject.start()

    await restart(HOUR_MS)
    await restart(0)
    await a_message_expires(subject)
    await wait_ten_minutes(subject)
    await restart(601_000)
    letter = await (await subject.channel("n1")).get("dead")
    assert letter, "the time of the stop has not counted"
    assert abs(letter.properties.headers["x-death"][0]["time"] - time.time() - 601) < 5


def pass_a_night(subject, names):
    for name in names:
        subject.world.suspend(name)
        subject.world.wake(name, NIGHT_S)


async def own_pauses(subject):
    """A client holds a delivery, and stands still with its server.  A message that is due after a night expires at once."""
    await subject.start()
    await subject.put([1])
    await wait_ten_minutes(subject)
    channel = await subject.channel("n1", heartbeat_s=2)
    await channel.get("items")
    await asyncio.sleep(1.5)
    pass_a_night(subject, subject.hosts)
    await asyncio.sleep(1.5)
    assert await subject.count("dead") == 1, "a timer has slept"
    assert channel.error is None
    silent = await subject.connect()
    await asyncio.sleep(0.6)
    for session in subject.broker.sessions:
        session.heartbeat = 2
    subject.world.pause("n1")
    await asyncio.sleep(10)
    subject.world.resume("n1")
    await asyncio.sleep(0.1)
    assert not subject.said("missed heartbeats")
    await silent.close()


async def a_lease_after_a_sleep(subject):
    await subject.start()
    subject.world.network.partition(["n1"], ["n2", "n3"])
    pass_a_night(subject, ["n1"])
    assert not await subject.on("n1", lambda: subject.member("n1").serving), "the lease has outlasted a night"


async def a_lease_with_drift(subject):
    """n2 renews its lease and is isolated.  When a change is answered without it, it must have paused."""
    await subject.start()
    await subject.elect("n1")
    world, channel = subject.world, await subject.channel("n1")
    world.clock_rate("n1", 1 + DRIFT_MAX)
    world.clock_rate("n2", 1 - DRIFT_MAX)
    await subject.on("n2", subject.member("n2").tick)
    await asyncio.sleep(0.005)
    world.network.partition(["n2"], ["n1", "n3"])
    declaring = asyncio.create_task(channel.declare_exchange("new", "fanout"))
    while not declaring.done():
        await subject.on("n1", lambda: None)  # a busy node answers at the first moment that it may
        await asyncio.sleep(0.02)
    await declaring
    assert not await subject.on("n2", lambda: subject.member("n2").serving), "a node serves with old definitions"


CLOCKS = {
    "one node": Clocks(One, a_message_expires),
    "three nodes": Clocks(Three, a_message_expires, blames="declares"),
    "one node: its own pauses": Scenario(One, own_pauses),
    "three nodes: a leader with a wrong clock": Scenario(Three, a_leader_with_a_wrong_clock),
    "three nodes: logs from the future": Scenario(Three, folders_from_the_future),
    "three nodes: snapshots from the future": Scenario(ThreeWithSnapshots, folders_from_the_future),
    "three nodes: a lease after a sleep": Scenario(Three, a_lease_after_a_sleep),
    "three nodes: a lease with drift": Scenario(Three, a_lease_with_drift),
}


# -- names and readiness --------------------------------------------------------------------------------------------------


async def items_of_n1(subject):
    client = await Client.connected(lambda: asyncio.open_connection("n1", PORT))
    try:
        ready, _ = await count_ready(client, "items")  # other clients ask at the same time, so it takes none
        return sorted(subject.owed)[:ready]
    finally:
        await client.hang_up()


async def is_open(name):
    try:
        _, writer = await asyncio.open_connection(name, PORT)
    except ConnectionRefusedError:
        return False
    writer.close()
    return True


async def paused_twice(subject):
    await subject.start()
    for times in (1, 2):
        await subject.stop("n2", "n3")
        await asyncio.sleep(9)
        assert not await is_open("n1"), "a paused node accepts clients"
        assert len(subject.said("n1 waits for a majority.  It has no link with n2 at n2:25672 and n3")) == times
        await subject.start("n2", "n3")
        assert await is_open("n1")


NAMES = {"three nodes": Names(Three, ("n1", "n3"), Three.is_whole)}  # a single node dials nobody
READY = {
    "one node": Ready(One, items_of_n1),
    "three nodes": Ready(Three, items_of_n1, waits="waits for a majority"),
    "three nodes: a pause": Scenario(Three, paused_twice),
}

# fmt: off
PLANTED_BUGS = {
    "STOPS": ("three nodes: dead letters from classic to quorum",
              Change(Transit.send, "durable=target.durable", "durable=False")),
    "STOPS, a late home": ("three nodes: dead letters from quorum to classic",
                           Change(Member.on_joined, "letters.for_home(self.id)", "[]")),
    "STOPS, a second replay": ("three nodes: dead letters from quorum to classic",
                               Change(LetterIntake._take, "position > self.checkpoint and ", "")),
    "STOPS, acks": ("three nodes: the last acks", Change(ClusterServer._leave, "each.is_idle", "True")),
    "STOPS, one node": ("one node: dead letters",
                        Change(Broker.recover, "self.end_turn()", "self.dead_letters.clear()")),
    "CLOCKS": ("three nodes: logs from the future", Change(Consensus._append, "log_time.now_ms()", "broker.clock.now_ms()")),
    "CLOCKS, silence": ("three nodes", Change(RunningTime.read, "now - self._left_out", "now"),
                        Change(Member.pause, "peer.heard_ms = self.running_ms", "pass")),
    "CLOCKS, sleep": ("three nodes: a lease after a sleep",
                      Change(SteadyClock.monotonic_us, "int(uptime_s() * 1_000_000)", "SystemClock.monotonic_us(self)")),
    "CLOCKS, drift": ("three nodes: a lease with drift", Change(Member._renew_lease, "1 - LEASE_DRIFT", "1")),
    "CLOCKS, one node": ("one node: its own pauses", Change(Server._after_pause, "self._set_timer(self._timer_ms)", "pass")),
    "CLOCKS, heartbeats": ("one node: its own pauses", Change(Server._after_pause, " + pause_ms / 1000", "")),
    "NAMES": ("three nodes", Change(Links._check_name, "self.ids[name] not in self.linked", "False")),
    "READY": ("three nodes", Change(ClusterServer.until_serving, "await self._start_ended.wait()", "pass")),
    "READY, a pause": ("three nodes: a pause",
                       Change(ClusterServer._end_broker_turn, "is_open != member", "is_open < member")),
    "READY, one node": ("one node", Change(ClientSocket.made, "self.hold(STARTING, deaf=True)", "pass")),
}
# fmt: on
