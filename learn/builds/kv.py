"""The checks of `mini build kv`.  They may demand only what kv.md has told the learner."""

import asyncio
from contextlib import suppress
from functools import partial
from itertools import cycle
from time import monotonic

from .cluster import EVENTUALLY_S, LARGEST_BYTES, QUICK_REPLY_S, SIZES, Cluster, Load, Stage, together
from .failure import Failure, NoReply, Retriable
from .kv_client import SLOW_S, Key, Keys, Read, expect_all, expect_status, few_at_once, words_of

MANY_KEYS = 250  # more would be unfair to a repair that compares all keys each second
WITHOUT_FAULTS = "While all nodes are up, a write with w=3 succeeds, and can be read."


async def write_large(cluster: Cluster, node: int, query: str = "", size: int = LARGEST_BYTES) -> Key:
    """Write a value of so many bytes, in pieces, and return its key.

    A retry takes a new key.  Otherwise each would add a large sibling, and make the next timeout more likely.
    """

    async def attempt() -> Key:
        key = Key(cluster)
        letters = "\r\n\r\n" + "€" * 1000  # the last piece begins in the middle of a letter
        value = cluster.draw_text(size - len(letters.encode())) + letters
        reply = await key.request(node, "PUT", query, value, split=True)
        if reply.value.status == 503:
            await asyncio.sleep(1)
        expect_status(reply, 204)
        key.values.add(value)
        return key

    return await cluster.eventually(attempt, despite=Retriable)


async def http(cluster: Cluster) -> None:
    name = cluster.draw("k")
    key = Key(cluster, name)
    namesake = Key(cluster, name)
    cluster.rule = "A key that was never written gets 404."
    await key.check(0)
    cluster.rule = "GET returns what PUT has stored. The names of headers may be in any case."
    for each in [key, *(Key(cluster) for _ in range(5))]:
        await each.write(0, "milk")
        await each.check(0)
    cluster.rule = "The same key in another bucket is another key."
    await namesake.check(0)
    cluster.rule = "A body may arrive in pieces, and Content-Length counts its bytes."
    await namesake.put(0, "café", split=True)
    await namesake.check(0)
    cluster.rule = "A value may have up to 1,000,000 bytes."
    cluster.reply_s = cluster.large_reply_s
    for size in SIZES[1:]:
        key = await write_large(cluster, 0, size=size)
        await key.check(0)


async def write_with_old_clocks(cluster: Cluster, nodes: list[int]) -> None:
    """Send drawn writes through drawn nodes, each with the clock of a recent read.  Check the key after each."""
    random = cluster.random_for("old clocks")
    for key in [Key(cluster) for _ in range(2)]:
        reads: list[Read | None] = [None]
        for kind in random.choices(["replace", "add", "delete"], [3, 1, 1], k=12):
            key.last_read = random.choice(reads[-4:])
            await key.change(kind, random.choice(nodes))
            check = partial(key.check, random.choice(nodes))
            reads.append(await (cluster.eventually(check) if nodes[3:] else check()))  # a sloppy quorum may be stale


async def siblings(cluster: Cluster) -> None:
    async def write(name: str, after: Read | None = None) -> Read:
        await key.write(0, name, after=after)
        return await key.check(0)

    key = Key(cluster)
    cluster.rule = "A write replaces the values that its client had read."
    first = await write("milk")
    second = await write("eggs", after=first)
    cluster.rule = "A write keeps the values that its client had not read, as siblings."
    await write("tea", after=first)
    await write("jam")
    cluster.rule = "A write replaces exactly those siblings that its client had read."
    merged = await write("merged", after=await write("rice", after=second))
    cluster.rule = "DELETE removes exactly the values that its client had read."
    await write("salt")
    await key.put(0, None, after=merged)
    await key.put(0, None, after=await key.check(0))
    await key.check(0)
    cluster.rule = "That holds for any order of writes, with clocks of any age."
    await write_with_old_clocks(cluster, [0])
    cluster.rule = "Writes that arrive at the same time all become siblings."
    await few_at_once(key.write(0, "at-once") for _ in range(8))
    await key.check(0)


async def crash(cluster: Cluster) -> str:
    async def write() -> None:
        key = Key(cluster)
        acknowledged[key] = {await key.write(0, "value")}

    acknowledged: dict[Key, set[str]] = {}
    keys = Keys(cluster)
    large = Key(cluster)
    cluster.rule = "Before any kill, a write succeeds, and can be read."
    await keys.create(0)
    for is_second_round in False, True:
        if is_second_round:
            cluster.rule = "A node takes hundreds of keys, and the largest value."
            await few_at_once(write() for _ in range(MANY_KEYS))
            large = await write_large(cluster, 0)
        cluster.rule = "A PUT or DELETE replaces exactly what its client had read, while other clients write."
        async with Load(cluster, write) as load:
            await load.progress(20)
            await keys.change(0)
            await keys.check(0)
            last = Key(cluster)
            await last.create(0)
            await last.change("delete", 0)
            await cluster.kill(*cluster.all)
        cluster.rule = "Every acknowledged PUT and DELETE survives kill -9."
        await cluster.start(*cluster.all)
        count = await expect_all(0, acknowledged)
        await last.check(0)
        await keys.check(0)
        await large.check(0)
        cluster.rule = "A clock from before a restart covers what it had read, and no write from after it."
        for kind in ("add", "replace"):
            await few_at_once(key.change(kind, 0) for key in keys.turns)
        await keys.read(0)
    return count


async def quorums(cluster: Cluster) -> None:
    cluster.rule = "What is written through one node can be read and replaced through another."
    large = await write_large(cluster, 1, "?w=3")
    await large.check(2)
    await write_with_old_clocks(cluster, [0, 1, 2])
    for victim, second, survivor in (0, 1, 2), (1, 2, 0), (2, 0, 1):
        keys = Keys(cluster)
        spare = Key(cluster)
        cluster.rule = WITHOUT_FAULTS
        await spare.create(second, "?w=3")
        await keys.create(second, "?w=3")
        cluster.rule = "After a write with w=3, a read with r=1 finds it on another node."
        await keys.check(victim, "?r=1")
        cluster.rule = "With one of three nodes dead, quorums of 2 succeed."
        await cluster.kill(victim)
        await keys.change(second)
        cluster.rule = "With one of three nodes dead, quorums of 3 get 503."
        await spare.is_refused(second, quorum=3)
        cluster.rule = "With two of three nodes dead, quorums of 1 succeed."
        await cluster.kill(second)
        await keys.check(survivor, "?r=1")
        await keys.change(survivor, "?w=1")
        cluster.rule = "With two of three nodes dead, quorums of 2 get 503."
        await spare.is_refused(survivor, quorum=2)
        cluster.rule = "A read with r=2 finds the last write or delete, even through a node that missed it."
        await cluster.start(victim)
        await keys.check(victim)
        await cluster.start(second)
        await keys.check(second, "?r=3")


async def partition(cluster: Cluster) -> None:
    for alone, *pair in (0, 1, 2), (1, 2, 0), (2, 0, 1):
        keys = Keys(cluster)
        spare = Key(cluster)
        cluster.rule = WITHOUT_FAULTS
        await spare.create(alone, "?w=3")
        await keys.create(alone, "?w=3")
        cluster.rule = "In a network partition, two nodes serve quorums of 2, and one serves quorums of 1."
        cluster.isolate(alone)
        sides = [(alone, alone, 1), (pair[0], pair[1], 2)]
        (writer, reader, quorum), (other, _, others_quorum) = sides if alone % 2 else reversed(sides)
        await keys.change(writer, f"?w={quorum}")
        await keys.check(reader, f"?r={quorum}")
        await keys.change(other, f"?w={others_quorum}")
        cluster.rule = "A side with too few nodes answers with 503, and does not wait forever."
        await together([spare.is_refused(alone, quorum=2), spare.is_refused(pair[0], quorum=3)])
        cluster.rule = "After a network partition, the writes of both sides are siblings."
        cluster.heal()
        for node in (alone, pair[0]):
            await keys.check(node, "?r=3")
    for turn in range(6):
        await read_at_a_stale_node(cluster, writer=turn % 3, stale=(turn + 2) % 3)


async def read_at_a_stale_node(cluster: Cluster, writer: int, stale: int) -> None:
    """A node misses one sibling, gets the next, and is then read alone.

    A repair may bring the first sibling before the read, and so hide a mistake.  So the node is reachable for only one write.
    """
    key = Key(cluster)
    cluster.rule = "Writes succeed while a node is dead, and with w=3 when it is back."
    await cluster.kill(stale)
    await key.write(writer, "missed")
    await cluster.start(stale)
    await key.write(writer, "next", "?w=3")
    cluster.isolate(stale)
    cluster.rule = "The clock of a stale read covers no sibling that the read has not shown."
    read = await key.get(stale, "?r=1")
    cluster.heal()
    await key.write(writer, "last", after=read)
    await key.check(writer, "?r=3")


async def repair(cluster: Cluster) -> None:
    async def each_has_all_alone() -> None:
        for node in cluster.all:
            cluster.isolate(node)
        for node in cluster.all:
            await keys.check(node, "?r=1")
            await large.check(node, "?r=1")

    keys = Keys(cluster)
    (first, *others) = cluster.random.sample(cluster.all, 3)
    cluster.rule = WITHOUT_FAULTS
    await keys.create(first, "?w=3")
    cluster.rule = "The nodes take writes and deletes while others are down."
    await cluster.kill(first)
    large = await write_large(cluster, others[0])
    await keys.change(others[0])
    await cluster.kill(*others)
    await cluster.start(first)
    await keys.change(first, "?w=1")
    cluster.rule = "Each node merges the writes and deletes that it has missed, although nobody reads them."
    await cluster.start(*others)
    for share in (0.2, 0.4):  # of the time limit, for a program that is quicker than it must be
        await asyncio.sleep(share * EVENTUALLY_S)
        with suppress(Failure):
            return await each_has_all_alone()
        await cluster.kill(*cluster.all)  # or our reads could cause a repair when the network heals
        cluster.heal()
        await cluster.start(*cluster.all)
    await asyncio.sleep(cluster.eventually_s)
    await each_has_all_alone()


async def holders_of(key: Key, value: str) -> list[int]:
    """Return the nodes that have a value in their own copy of a key.  All nodes must be isolated."""

    async def holds(node: int) -> bool:
        with suppress(NoReply):
            return value in (await key.request(node, "GET", "?r=1")).value.values
        return False

    return [node for node, held in enumerate(await together(map(holds, key.cluster.all))) if held]


async def ring(cluster: Cluster) -> None:
    async def find(key: Key, node: int) -> None:
        """After a slow request, a fallback may have stood in for an owner.  Only then may the read be stale."""
        began = monotonic()
        try:
            await key.check(node)
        except Failure:
            if not key.may_return and monotonic() - began < SLOW_S:
                raise
            await cluster.eventually(partial(key.check, node))

    async def count_copies() -> None:
        await asyncio.sleep(2)  # a repair that ignores the ring makes more copies meanwhile
        for node in cluster.all:
            cluster.isolate(node)
        holders = await together(holders_of(key, value) for key, value in values.items())
        cluster.heal()
        # A node that was slow for a moment may have caused a fourth copy.  Four keys may keep one, and the others get time.
        copies = sorted(map(len, holders))
        if copies[0] < 3 or copies[-5] > 3 or len(set().union(*holders)) == 3:
            sent = f"to each isolated node: GET with r=1, for {len(values)} keys that were written with w=3"
            raise (Failure if copies[0] < 3 else Retriable)(
                sent=sent, expected="each value from three nodes", received=f"the values from the nodes {holders}"
            )

    cluster.rule = "Each key has three different owners, so a write with w=3 succeeds through any node."
    values = {(key := Key(cluster)): await key.write(number % 5, "value", "?w=3") for number in range(25)}
    cluster.rule = "All five nodes agree on a key's owners, so each finds every write."
    reader = cluster.random.choice(cluster.all)
    for key in values:
        await find(key, reader)
    cluster.rule = "Through any node, a write replaces exactly what its client had read."
    await write_with_old_clocks(cluster, list(cluster.all))
    cluster.rule = "Each key is on three of the five nodes, and not always on the same three."
    await cluster.eventually(count_copies, despite=Retriable)
    survivor, *victims = cluster.random.sample(cluster.all, 5)
    await (spare := Key(cluster)).create(survivor)
    await cluster.kill(victims.pop())
    for alive in (3, 2, 1):
        cluster.rule = "While w nodes are alive, every key can be written and read."
        await cluster.kill(victims.pop())
        keys = [Key(cluster) for _ in range(10)]
        await few_at_once(key.change("add", survivor, f"?w={alive}") for key in keys)
        await few_at_once(key.check(survivor, f"?r={alive}") for key in keys)
        if alive < 3:
            cluster.rule = "No node counts twice, so a quorum above the number of live nodes gets 503."
            await spare.is_refused(survivor, quorum=alive + 1)


async def chaos(cluster: Cluster) -> str:
    async def add_to_a_cart() -> None:
        node = cluster.random.choice(cluster.all)
        cart = cluster.random.choice(list(carts))
        item = cluster.draw("i")
        expect_status(read := await cart.request(node, "GET"), 200, 300, 404)
        expect_status(await cart.request(node, "PUT", "", " ".join([item, *sorted(words_of(read))]), read), 204)
        carts[cart].add(item)

    carts: dict[Key, set[str]] = {Key(cluster): set() for _ in range(12)}
    cluster.rule = "Clients can add to their carts while two of five nodes are away."
    async with Load(cluster, add_to_a_cart, clients=6) as load:
        for _ in range(2):
            await load.progress(20)
            cluster.isolate(*cluster.random.sample(cluster.all, 2))
            await load.progress(20)
            cluster.heal()
            await cluster.kill(*(victims := cluster.random.sample(cluster.all, 2)))
            await load.progress(20)
            await cluster.start(*victims)
    cluster.rule = "When the faults have ended, every acknowledged item is in its cart."
    count = await cluster.eventually(partial(expect_all, victims[0], carts, "?r=3"))
    survivors = (nodes := cluster.random.sample(cluster.all, 5))[:2]
    victims = nodes[2:]
    keys = [Key(cluster) for _ in range(80)]  # about one in ten has no owner among the two survivors
    for kinds, restarted in (["add"], []), (["replace", "add", "delete"], survivors):
        await asyncio.sleep(2)  # the fallbacks may drop their copies meanwhile
        cluster.rule = "Two live nodes of five take writes and deletes for any key."
        await cluster.kill(*victims)
        for key, kind in zip(keys, cycle(kinds)):
            await key.change(kind, survivors[0])
        if not restarted:
            keys.append(await write_large(cluster, survivors[0]))
        cluster.rule = "Writes and deletes reach the owners of their key, even if all three were dead."
        if restarted:
            await cluster.kill(*restarted)
        await cluster.start(*victims, *restarted)
        for key in keys:
            await cluster.eventually(partial(key.read, victims[0], "?r=3"))
    await write_during_handoff(cluster)
    return count


async def write_during_handoff(cluster: Cluster) -> None:
    """Three nodes return.  One survivor hands its copies to them over slow links, and the other does not reach them.

    So a write through the second is stored on the two survivors alone, while the first still sends the key's older copy.
    """

    async def write(key: Key) -> None:
        with suppress(NoReply):
            if (await key.request(writer, "PUT", body=(value := cluster.draw("late")))).value.status == 204:
                acknowledged[key] = value

    async def expect_two_copies(key: Key, value: str) -> None:
        if len(holders := await holders_of(key, value)) < 2:
            sent = f"to each isolated node: GET {key.path}?r=1"
            received = f"{value} from the nodes {holders}"
            raise Failure(fallback, value, sent=sent, expected=f"{value} from two nodes or more", received=received)

    acknowledged: dict[Key, str] = {}
    keys = [Key(cluster) for _ in range(30)]
    (fallback, writer, *returning) = cluster.random.sample(cluster.all, 5)
    cluster.rule = "Two live nodes of five take writes and deletes for any key."
    await cluster.kill(*returning)
    await few_at_once(key.change("add", writer) for key in keys)
    for node in returning:
        cluster.delay(fallback, node, 0.2)
        cluster.cut(writer, node)
    await cluster.start(*returning)
    cluster.rule = "A write with w=2 stays on two nodes, even if it reaches a fallback during a handoff."
    await asyncio.sleep(1)  # the handoff begins
    await together(map(write, keys))
    for node in returning:
        cluster.delay(fallback, node, 0)
    await asyncio.sleep(1.5)  # the handoff ends
    for node in cluster.all:
        cluster.isolate(node)
    await together(cluster.eventually(partial(expect_two_copies, *each)) for each in acknowledged.items())


STAGES = [
    Stage(http, nodes=3, reply_s=QUICK_REPLY_S),
    Stage(siblings, nodes=3, reply_s=QUICK_REPLY_S),
    Stage(crash, nodes=3),
    Stage(quorums, nodes=3),
    Stage(partition, nodes=3),
    Stage(repair, nodes=3),
    Stage(ring, nodes=5),
    Stage(chaos, nodes=5),
]
