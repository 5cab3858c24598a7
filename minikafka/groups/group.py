"""One group of consumers, as its coordinator sees it: members, a generation, a state.

                        somebody joins
          +-------+  ------------------>  +--------------------+  everybody rejoined, or time is up: generation + 1
          | Empty |                       | PreparingRebalance |  --------------------------+
          +-------+  <------------------  +--------------------+                            v
              |        nobody is left          ^           ^                    +---------------------+
    deleted,  v                                |           |  join, leave,      | CompletingRebalance |
    expired +------+       somebody joins,     |           +--------------------+---------------------+
            | Dead |       leaves, is silent   |              silence                       |
            +------+                      +--------+    the assignments are committed       |
                                          | Stable |  <-------------------------------------+
                                          +--------+

A member lists the assignment strategies that it supports (`protocols`), each with metadata for the other clients.  The
members vote for one that all of them support.  A member with a `group_instance_id` is static: it may come back under a
new member id and keeps its assignment.

This file holds what a group *is*, and which changes are legal; membership.py decides when they happen.

Source: Kafka `ClassicGroup.java`, `ClassicGroupMember.java`; KIP-62, KIP-345, KIP-394.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from enum import Enum, StrEnum, auto

from minikafka.records.coordinator import ConsumerProtocolSubscription
from minikafka.wire.compile import decode
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.groups import JoinGroupResponse, SyncGroupResponse
from minikafka.wire.types import WireError

CONSUMER = "consumer"
"""The protocol type of consumers.  The coordinator decodes their subscriptions, but only to learn the topics."""

JoinReply = Callable[[JoinGroupResponse], None]
SyncReply = Callable[[SyncGroupResponse], None]
Protocols = tuple[tuple[str, bytes], ...]


class State(StrEnum):
    """The states of a group, named as tools show them."""

    EMPTY = "Empty"
    PREPARING_REBALANCE = "PreparingRebalance"
    COMPLETING_REBALANCE = "CompletingRebalance"
    STABLE = "Stable"
    DEAD = "Dead"


EMPTY = State.EMPTY
DEAD = State.DEAD
STABLE = State.STABLE
PREPARING = State.PREPARING_REBALANCE
COMPLETING = State.COMPLETING_REBALANCE


class Step(Enum):
    """Where a group is in its rebalance.  The steps are finer than the states, and membership.py explains them."""

    EMPTY = auto()
    GATHERING = auto()
    JOINING = auto()
    SYNCING = auto()
    STORING = auto()
    STABLE = auto()
    DEAD = auto()


STATE_OF = {
    Step.EMPTY: EMPTY,
    Step.GATHERING: PREPARING,
    Step.JOINING: PREPARING,
    Step.SYNCING: COMPLETING,
    Step.STORING: COMPLETING,
    Step.STABLE: STABLE,
    Step.DEAD: DEAD,
}

COMES_FROM = {
    Step.EMPTY: {Step.GATHERING, Step.JOINING},
    Step.GATHERING: {Step.EMPTY},
    Step.JOINING: {Step.SYNCING, Step.STORING, Step.STABLE},
    Step.SYNCING: {Step.GATHERING, Step.JOINING},
    Step.STORING: {Step.SYNCING},
    Step.STABLE: {Step.STORING},
    Step.DEAD: set(Step),
}


class Member:
    """One consumer.

    protocols   (name, metadata) pairs, in order of preference
    is_new      its first JoinGroup has not been answered: it cannot heartbeat yet
    assignment  its partitions, as bytes from the group's leader
    """

    __slots__ = (
        "assignment",
        "client_host",
        "client_id",
        "group_instance_id",
        "is_new",
        "member_id",
        "protocols",
        "rebalance_timeout_ms",
        "session_timeout_ms",
    )

    def __init__(
        self,
        member_id: str,
        group_instance_id: str | None,
        client_id: str,
        client_host: str,
        rebalance_timeout_ms: int,
        session_timeout_ms: int,
        protocols: Protocols,
        assignment: bytes = b"",
    ) -> None:
        self.member_id = member_id
        self.group_instance_id = group_instance_id
        self.client_id = client_id
        self.client_host = client_host
        self.rebalance_timeout_ms = rebalance_timeout_ms
        self.session_timeout_ms = session_timeout_ms
        self.protocols = protocols
        self.assignment = assignment
        self.is_new = False

    @property
    def is_static(self) -> bool:
        return self.group_instance_id is not None

    @property
    def protocol_names(self) -> set[str]:
        return {name for name, _ in self.protocols}

    def metadata(self, protocol: str | None) -> bytes:
        """Return the metadata that the member sent for `protocol`."""
        return next((metadata for name, metadata in self.protocols if name == protocol), b"")

    def vote(self, candidates: set[str]) -> str:
        """Return the protocol that the member prefers among `candidates`."""
        return next(name for name, _ in self.protocols if name in candidates)


class HeldRequests[Response](dict[Member, Callable[[Response], None]]):
    """The requests of one kind that wait for their response: for each member, the function that sends it."""

    __slots__ = ()

    def hold(self, member: Member, reply: Callable[[Response], None]) -> None:
        """Let a request wait.  An earlier one of this member must have been answered."""
        self[member] = reply

    def answer(self, member: Member, response: Response) -> None:
        """Answer the member's request, if one is held."""
        reply = self.pop(member, None)
        if reply is not None:
            reply(response)


class Group:
    """A group of the older ("classic") protocol.

    generation              counts the rebalances; a request with another generation is out of date
    protocol_type           None if the group only has offsets, and has had no members so far
    protocol_name           the assignment strategy of this generation
    leader                  the member that computes the assignments
    joins, syncs            the JoinGroups and SyncGroups that wait for their response
    supporters              protocol -> how many members know it
    pending_members         member ids that were given out but have not been used to join yet
    missing_syncs           members of this generation that have not asked for their assignment
    new_member_added        a member has joined since the initial delay was last extended
    state_since_ms          wall time; -1: not known (records of old brokers)
    subscribed_topics       None: not known
    """

    type = "classic"

    def __init__(self, group_id: str, state_since_ms: int) -> None:
        self.group_id = group_id
        self.step = Step.EMPTY
        self.state = EMPTY  # follows from the step
        self.state_since_ms = state_since_ms
        self.generation = 0
        self.protocol_type: str | None = None
        self.protocol_name: str | None = None
        self.leader: str | None = None
        self.members: dict[str, Member] = {}
        self.supporters: Counter[str] = Counter()
        self.joins: HeldRequests[JoinGroupResponse] = HeldRequests()
        self.syncs: HeldRequests[SyncGroupResponse] = HeldRequests()
        self.static_members: dict[str, str] = {}  # instance id -> member id
        self.pending_members: dict[str, None] = {}
        self.missing_syncs: dict[str, None] = {}
        self.new_member_added = False
        self.subscribed_topics: frozenset[str] | None = None

    def __repr__(self) -> str:
        return f"<{self.group_id} {self.state} generation {self.generation} {list(self.members)}>"

    def enter(self, step: Step, wall_ms: int) -> None:
        """Go on to `step`, and to the state that tools show for it.  COMES_FROM lists the legal changes."""
        assert self.step in COMES_FROM[step], f"{self.group_id}: {self.step} -> {step}"
        self.step = step
        if self.state is not STATE_OF[step]:
            self.state = STATE_OF[step]
            self.state_since_ms = wall_ms

    # -- members ------------------------------------------------------------------------------------------------------

    def add(self, member: Member, protocol_type: str) -> None:
        """Add a member.  The first member sets the group's protocol type and becomes the leader."""
        if not self.members:
            self.protocol_type = protocol_type
        if self.leader is None:
            self.leader = member.member_id
        self.members[member.member_id] = member
        self.supporters.update(member.protocol_names)
        if member.group_instance_id is not None:
            self.static_members[member.group_instance_id] = member.member_id
        self.pending_members.pop(member.member_id, None)

    def remove(self, member_id: str) -> Member | None:
        """Remove a member and return it.  If it was the leader, another member takes over."""
        member = self.members.pop(member_id, None)
        if member is not None:
            self._forget_protocols(member)
            self.joins.pop(member, None)
            self.syncs.pop(member, None)
            if member.group_instance_id is not None and self.static_members.get(member.group_instance_id) == member_id:
                del self.static_members[member.group_instance_id]
        if self.leader == member_id:
            self.leader = next(iter(self.members), None)
        self.pending_members.pop(member_id, None)
        self.missing_syncs.pop(member_id, None)
        return member

    def rename(self, old_id: str, new_id: str) -> Member:
        """Give the static member `old_id` the id `new_id`, and return it.  It keeps everything else."""
        member = self.members[old_id]
        self.members = {
            (new_id if member_id == old_id else member_id): each for member_id, each in self.members.items()
        }
        member.member_id = new_id
        assert member.group_instance_id is not None
        self.static_members[member.group_instance_id] = new_id
        if self.leader == old_id:
            self.leader = new_id
        if old_id in self.missing_syncs:
            del self.missing_syncs[old_id]
            self.missing_syncs[new_id] = None
        return member

    def validate_member(self, member_id: str, group_instance_id: str | None) -> Member:
        """Return the member with this id.

        Raises UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID if another member has taken over its instance id.
        """
        if group_instance_id is not None:
            holder = self.static_members.get(group_instance_id)
            if holder is None:
                raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
            if holder != member_id:
                raise KafkaError(ErrorCode.FENCED_INSTANCE_ID)
        member = self.members.get(member_id)
        if member is None:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
        return member

    @property
    def rebalance_timeout_ms(self) -> int:
        """The longest rebalance timeout that any member has asked for."""
        return max((member.rebalance_timeout_ms for member in self.members.values()), default=0)

    # -- protocols ----------------------------------------------------------------------------------------------------

    def check_protocol(self, protocol_type: str | None, protocol_name: str | None) -> None:
        """Raise INCONSISTENT_GROUP_PROTOCOL if a SyncGroup names another protocol than the one that the group has chosen."""
        for given, known in ((protocol_type, self.protocol_type), (protocol_name, self.protocol_name)):
            if given is not None and known is not None and given != known:
                raise KafkaError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)

    def candidates(self) -> set[str]:
        """Return the protocols that every member supports."""
        return {name for name, count in self.supporters.items() if count == len(self.members)}

    def change_protocols(self, member: Member, protocols: Protocols) -> None:
        """Replace the assignment strategies that a member supports."""
        self._forget_protocols(member)
        member.protocols = protocols
        self.supporters.update(member.protocol_names)

    def _forget_protocols(self, member: Member) -> None:
        """Stop counting a member among the supporters of its protocols."""
        for name in member.protocol_names:
            self.supporters[name] -= 1
            if not self.supporters[name]:
                del self.supporters[name]

    def supports(self, protocol_type: str, names: Iterable[str]) -> bool:
        """Return whether a member with these protocols may join.  An empty group only needs a type and one name.

        During a rebalance, all members may be gone while a pending member is awaited.  Then any name is accepted.
        """
        if self.state is EMPTY:
            return bool(protocol_type) and any(True for _ in names)
        if self.protocol_type != protocol_type:
            return False
        return any(self.supporters[name] == len(self.members) for name in names)

    def select_protocol(self) -> str:
        """Return the protocol with the most votes.  Each member votes for one that all members support."""
        candidates = self.candidates()
        votes = Counter(member.vote(candidates) for member in self.members.values())
        return max(votes, key=lambda name: votes[name])

    def adopt_protocol(self) -> None:
        """Let the members vote for the protocol of a new generation, and learn their topics from its metadata."""
        self.protocol_name = self.select_protocol() if self.members else None
        self.learn_subscribed_topics()

    def learn_subscribed_topics(self) -> None:
        """Collect the topics that the consumers subscribe to.  Every version of a subscription begins like version 0."""
        self.subscribed_topics = None
        if self.protocol_type != CONSUMER:
            return
        topics: set[str] = set()
        try:
            for member in self.members.values():
                metadata = member.metadata(self.protocol_name)
                subscription, _ = decode(ConsumerProtocolSubscription, 0, metadata, 2)  # skip the version's two bytes
                topics.update(subscription.topics)
        except WireError:
            return
        self.subscribed_topics = frozenset(topics)

    def subscribes_to(self, topic: str) -> bool:
        """Return whether the group reads `topic`.  Consumers with unreadable subscriptions count as reading all."""
        if self.subscribed_topics is None:
            return self.protocol_type == CONSUMER
        return topic in self.subscribed_topics

    # -- offsets ------------------------------------------------------------------------------------------------------

    def check_commit(self, member_id: str, group_instance_id: str | None, generation: int) -> Member | None:
        """Check that the sender may commit offsets.  Return its Member, or None if it is not a member.

        A negative generation marks a tool or a consumer outside the group.  It may commit only while the group is
        empty.  Raises ILLEGAL_GENERATION, UNKNOWN_MEMBER_ID, REBALANCE_IN_PROGRESS or FENCED_INSTANCE_ID.
        """
        if generation < 0 and self.state is EMPTY:
            return None
        if generation < 0 and not member_id and group_instance_id is None:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
        member = self.validate_member(member_id, group_instance_id)
        if generation != self.generation:
            raise KafkaError(ErrorCode.ILLEGAL_GENERATION)
        if self.state is COMPLETING:
            raise KafkaError(ErrorCode.REBALANCE_IN_PROGRESS)
        return member

    def check_transactional_commit(self, member_id: str, group_instance_id: str | None, generation: int) -> None:
        """Check the member for which a producer commits offsets.  Producers from before KIP-447 name none, and may commit.

        Raises UNKNOWN_MEMBER_ID, FENCED_INSTANCE_ID or ILLEGAL_GENERATION.
        """
        names_no_member = not member_id and group_instance_id is None
        if generation < 0 and (self.state is EMPTY or names_no_member):
            return
        self.validate_member(member_id, group_instance_id)
        if generation != self.generation:
            raise KafkaError(ErrorCode.ILLEGAL_GENERATION)

    @property
    def is_unused(self) -> bool:
        """Whether the group has no members and expects none."""
        return self.state is EMPTY and not self.pending_members

    def check_delete(self) -> None:
        """Raise NON_EMPTY_GROUP unless the whole group may be deleted."""
        if self.state is not EMPTY:
            raise KafkaError(ErrorCode.NON_EMPTY_GROUP)

    def check_delete_offsets(self) -> None:
        """Raise NON_EMPTY_GROUP if the members are not consumers, because their topics are then unknown."""
        if self.state is not EMPTY and self.protocol_type != CONSUMER:
            raise KafkaError(ErrorCode.NON_EMPTY_GROUP)

    def expiry_base(self, commit_ms: int) -> int | None:
        """Return when the retention of an offset committed at `commit_ms` began, or None if it cannot expire now.

        All offsets of an empty group age together (KIP-211).  The caller exempts the topics that members subscribe to.
        """
        if self.protocol_type is None:
            return commit_ms
        if self.state is EMPTY:
            return self.state_since_ms if self.state_since_ms >= 0 else commit_ms
        if self.protocol_type == CONSUMER and self.state is STABLE and self.subscribed_topics is not None:
            return commit_ms
        return None
