"""The checks of stage 5 of `mini build kafka`, and their client for consumer groups."""

import struct
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from minikafka.wire.errors import ErrorCode

from .cluster import Cluster, together
from .failure import Retriable
from .kafka_client import Partition, bootstrap, nested, new_partitions, node_at
from .kafka_wire import Response, ask, expect, expect_offered, part, soon

SESSION_MS, ENDLESS_MS = 6000, 120_000  # the first is the least that Kafka allows


class Group:
    """A consumer group, and the offsets that it has committed."""

    def __init__(self, cluster: Cluster, partitions: Sequence[Partition] = ()) -> None:
        self.cluster = cluster
        self.name = cluster.draw("group")
        self.offsets = dict.fromkeys(partitions, -1)

    async def ask(
        self, api: str, expected: dict[str, Any], partitions: Sequence[Partition] = (), **fields: Any
    ) -> Response:
        """Send a request to the coordinator.  Expect these fields in the response, or in its part for each partition."""

        async def attempt() -> Response:
            address = expect(await ask(self.cluster, bootstrap(self.cluster), "FindCoordinator", group=self.name))
            reply = await ask(self.cluster, node_at(self.cluster, address), api, group=self.name, **fields)
            is_nested = partitions and not reply.value.get("error")
            parts = [partition.within(reply) for partition in partitions] if is_nested else [reply]
            for each in parts:
                expect(each, **expected)
            return reply

        return await self.cluster.eventually(attempt, despite=Retriable)

    async def commit(
        self, offsets: Mapping[Partition, int], member_id: str = "", generation: int = -1, error: int = 0
    ) -> None:
        topics = nested({partition: {"offset": offset} for partition, offset in offsets.items()})
        fields = {"generation": generation, "member_id": member_id, "retention_ms": -1, "topics": topics}
        await self.ask("OffsetCommit", {"error": error}, list(offsets), **fields)
        if not error:
            self.offsets.update(offsets)

    async def verify(self) -> None:
        reply = await self.ask(
            "OffsetFetch", {}, list(self.offsets), topics=nested({each: {} for each in self.offsets})
        )
        for partition, offset in self.offsets.items():
            expect(partition.within(reply), offset=offset)


class Member:
    """A member of a group.  It prefers a strategy that nobody else knows, and also knows "range"."""

    def __init__(self, group: Group, session_ms: int = ENDLESS_MS) -> None:
        self.group = group
        self.session_ms = session_ms
        self.id = ""
        self.generation = -1
        self.strategies = [group.cluster.draw("strategy"), "range"]
        # In the consumers' own format, both mean: version 0, no topics, and four bytes for the application.
        self.subscription, self.assignment = (
            struct.pack(">hii", 0, 0, 4) + group.cluster.random.randbytes(4) for _ in range(2)
        )

    async def join(self) -> Response:
        reply = await self.group.ask(
            "JoinGroup",
            {},
            session_timeout_ms=self.session_ms,
            rebalance_timeout_ms=ENDLESS_MS,
            member_id=self.id,
            protocol_type="consumer",
            strategies=[{"name": name, "subscription": self.subscription} for name in self.strategies],
        )
        reply.expect(reply.value["member_id"], "a member_id")
        reply.expect(reply.value["generation"] > self.generation, f"a generation above {self.generation}")
        reply.expect(reply.value["strategy"] in self.strategies, "a strategy that every member has named")
        self.id, self.generation = reply.value["member_id"], reply.value["generation"]
        return reply

    async def rejoin(self) -> Response:
        """Send heartbeats until one announces a rebalance, and then join."""
        await self.group.cluster.eventually(partial(self.heartbeat, ErrorCode.REBALANCE_IN_PROGRESS))
        return await self.join()

    async def sync(self, members: Sequence[Member] = (), error: int = 0) -> None:
        """Expect our assignment.  The group's leader sends those of all `members`."""
        shares = [{"member_id": member.id, "assignment": member.assignment} for member in members]
        expected: dict[str, Any] = {"error": error} if error else {"assignment": self.assignment}
        await self.group.ask("SyncGroup", expected, generation=self.generation, member_id=self.id, assignments=shares)

    async def heartbeat(self, error: int = 0) -> None:
        await self.group.ask("Heartbeat", {"error": error}, generation=self.generation, member_id=self.id)

    async def leave(self) -> None:
        await self.group.ask("LeaveGroup", {}, member_id=self.id)

    async def commit(self, error: int = 0) -> None:
        """Commit a new offset for each partition, and expect that it counts only without an error."""
        offsets = {partition: offset + 10 for partition, offset in self.group.offsets.items()}
        await self.group.commit(offsets, self.id, self.generation, error)
        await self.group.verify()

    async def expect_fenced(self, error: int) -> None:
        await self.commit(error)
        await self.heartbeat(error)
        await self.sync(error=error)


def leader_of(members: Sequence[Member], joins: Sequence[Response]) -> Member:
    """Expect that the responses to the members' JoinGroup agree, and return the group's leader."""
    ids = [member.id for member in members]
    leader_id = joins[0].value["leader"]
    joins[0].expect(ids.count(leader_id) == 1, f"exactly one of {ids} as the leader")
    leader = members[ids.index(leader_id)]
    leaders_join = joins[ids.index(leader_id)]
    leaders_join.expect(len(leaders_join.value["members"]) == len(members), f"the members {ids}")
    for member, join in zip(members, joins, strict=True):
        expect(join, generation=leader.generation, leader=leader_id, strategy=leaders_join.value["strategy"])
        part(leaders_join, "members", member_id=member.id, subscription=member.subscription)
    return leader


async def assign(members: Sequence[Member], joins: Sequence[Response]) -> None:
    """Finish a rebalance.  The leader sends its SyncGroup last, so the others have to wait for their assignments."""
    leader = leader_of(members, joins)
    for member in members:
        member.assignment = member.assignment[:-4] + member.group.cluster.random.randbytes(4)
    await together(soon(partial(leader.sync, members)) if each is leader else each.sync() for each in members)
    await together(member.heartbeat() for member in members)


async def join_alone(member: Member) -> None:
    await assign([member], [await member.join()])


async def offsets(cluster: Cluster) -> None:
    async def commit_some() -> None:
        for _ in range(6):
            group, chosen = random.choice(groups), random.sample(partitions, random.randint(1, 3))
            await group.commit({partition: random.randrange(1000) for partition in chosen})
            await together(group.verify() for group in groups)

    await expect_offered(cluster, "FindCoordinator", "OffsetCommit", "OffsetFetch")
    cluster.rule = "OffsetFetch returns -1 where a group has committed nothing."
    partitions = await new_partitions(cluster)
    random = cluster.random_for("workload")
    groups = [Group(cluster, partitions) for _ in range(2)]
    await groups[0].verify()
    cluster.rule = "OffsetFetch returns that group's last commit for each partition."
    for offset in 7, 3:  # a group may go back, to read records again
        await groups[0].commit({partitions[0]: offset})
        await groups[0].verify()
    await commit_some()
    cluster.rule = "A committed offset survives kill -9."
    for _ in range(2):
        await commit_some()
        await cluster.kill(*cluster.all)
        await cluster.start(*cluster.all)
        await together(group.verify() for group in groups)


async def one_member(cluster: Cluster) -> None:
    await expect_offered(cluster, "JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup")
    cluster.rule = "The only member of a group leads it, and gets its own assignment."
    partitions = await new_partitions(cluster)
    member, neighbour = (Member(Group(cluster, partitions)) for _ in range(2))
    await together(map(join_alone, [member, neighbour]))
    cluster.rule = "A member may commit."
    await member.commit()
    cluster.rule = "While a group has a member, nobody else may commit."
    await Member(member.group).commit(ErrorCode.UNKNOWN_MEMBER_ID)
    cluster.rule = "A request from an earlier generation gets error 22, and changes nothing."
    earlier = Member(member.group)
    earlier.id, earlier.generation = member.id, member.generation
    await join_alone(member)
    await earlier.expect_fenced(ErrorCode.ILLEGAL_GENERATION)
    await member.commit()
    cluster.rule = "A member that has left gets error 25, and changes nothing."
    await member.leave()
    await member.expect_fenced(ErrorCode.UNKNOWN_MEMBER_ID)
    cluster.rule = "One group does not disturb another."
    await neighbour.heartbeat()
    await neighbour.commit()
    cluster.rule = "A member's commit survives kill -9."
    await cluster.kill(*cluster.all)
    await cluster.start(*cluster.all)
    await together(each.group.verify() for each in (member, neighbour))


async def rebalance(cluster: Cluster) -> None:
    async def add(new: Member, *members: Member) -> list[Response]:
        return await together([*(member.rejoin() for member in members), new.join()])

    async def outlast_with_heartbeats() -> None:
        await assign([alive], [await alive.rejoin()])
        await alive.commit()

    async def outlast_in_a_held_request() -> None:
        await join_alone(Member(other := Group(cluster), SESSION_MS + 1000))
        await join_alone(Member(other, SESSION_MS))

    cluster.rule = "A second member causes a rebalance, and each gets its assignment."
    group = Group(cluster, await new_partitions(cluster))
    members = [Member(group) for _ in range(3)]
    await join_alone(members[0])
    await assign(members[:2], await add(members[1], members[0]))
    cluster.rule = "A JoinGroup is held until all members have sent theirs."
    members.remove(leader := leader_of(members, await add(members[2], *members[:2])))
    cluster.rule = "If the leader leaves, a SyncGroup that is held gets error 27."
    await together([*(each.sync(error=ErrorCode.REBALANCE_IN_PROGRESS) for each in members), soon(leader.leave)])
    cluster.rule = "The others then share the partitions."
    alive, silent = members
    alive.session_ms = silent.session_ms = SESSION_MS
    await assign(members, await together(member.rejoin() for member in members))
    cluster.rule = "A member is removed after its session timeout, and only if it is silent."
    await together([outlast_with_heartbeats(), outlast_in_a_held_request()])
    cluster.rule = "A member that has missed a rebalance cannot change an offset."
    await silent.expect_fenced(ErrorCode.UNKNOWN_MEMBER_ID)
