"""The model finds nothing in the coordinator, and finds every mistake that is put into it."""

import pytest

from minikafka.groups.coordinator import GroupCoordinator
from minikafka.groups.group import Group, Step
from minikafka.groups.loading import Loading
from minikafka.groups.membership import Membership
from minikafka.groups.responses import sync_response
from minikafka.groups.timers import Timers
from minikafka.groups.writes import Writes
from minikafka.wire.errors import ErrorCode, KafkaError
from tests.minikafka.groups.model import Broken, World

SEEDS = range(10)
SEEDS_TO_FIND_IT = 40


@pytest.mark.heavy
@pytest.mark.parametrize("seed", SEEDS)
def test_a_simulated_group_keeps_its_invariants(seed):
    World(seed).play()


def old_generations_may_commit(patch):
    check = Group.check_commit

    def careless(self, member_id, group_instance_id, generation):
        return check(self, member_id, group_instance_id, self.generation if generation >= 0 else generation)

    patch.setattr(Group, "check_commit", careless)


def silent_members_stay(patch):
    patch.setattr(Membership, "_expire_member", lambda self, group, member_id: None)


def offsets_are_answered_before_they_are_committed(patch):
    appended = Writes.appended

    def hasty(self, end_offset):
        appended(self, end_offset)
        self.committed(end_offset)

    patch.setattr(Writes, "appended", hasty)


def generations_do_not_count(patch):
    adopt = Group.adopt_protocol

    def same_again(self):
        adopt(self)
        self.generation = 1

    patch.setattr(Group, "adopt_protocol", same_again)


def instances_are_not_fenced(patch):
    def careless(self, member_id, group_instance_id):
        if group_instance_id is not None:
            member_id = self.static_members.get(group_instance_id, member_id)
        if member_id not in self.members:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
        return self.members[member_id]

    patch.setattr(Group, "validate_member", careless)


def sessions_do_not_begin_with_a_new_coordinator(patch):
    finish = GroupCoordinator.finish_loading

    def forgetful(self, now):
        yield from finish(self, now)
        for group in self.groups.values():
            for member in group.members:
                self.membership.timers.cancel(("member", group.group_id, member))

    patch.setattr(GroupCoordinator, "finish_loading", forgetful)


def the_first_record_of_a_key_holds(patch):
    replay = Loading._replay

    def first_wins(self, *record):
        kept = {group: dict(offsets) for group, offsets in self.offsets.items()}
        replay(self, *record)
        for group, offsets in kept.items():
            self.offsets[group].update(offsets)

    patch.setattr(Loading, "_replay", first_wins)


def shares_are_given_out_before_they_are_stored(patch):
    store = Membership._store_assignments

    def hasty(self, group, shares):
        store(self, group, shares)
        generation = group.generation
        group.enter(Step.STABLE, self.now.wall_ms)
        for member in group.members.values():
            member.assignment = shares.get(member.member_id, b"")
            if member in group.syncs:
                group.syncs.answer(member, sync_response(group, member))
                self.keep_alive(group, member)
        assert group.generation == generation

    patch.setattr(Membership, "_store_assignments", hasty)


def rebalances_wait_for_ever(patch):
    set_timer = Timers.set

    def set_some(self, name, at_ms, due):
        if name[0] != "join":
            set_timer(self, name, at_ms, due)

    patch.setattr(Timers, "set", set_some)


def waiting_members_expire(patch):
    """Let a member's session expire even while it waits for an answer."""

    def strict(self, group, member_id):
        self.remove_member(group, member_id)
        self.rebalance_after_removal(group)

    patch.setattr(Membership, "_expire_member", strict)
    keep_alive = Membership.keep_alive
    patch.setattr(
        Membership, "keep_alive", lambda self, group, member, timeout_ms=None: keep_alive(self, group, member, 400)
    )


def acknowledged_offsets_are_not_written(patch):
    add = Writes.add

    def lazy(self, records, now_ms, on_result, ended=None, transaction=None):
        if len(records) == 1 and records[0].key[:2] == b"\0\1" and ended is not None:
            ended(True)
            on_result(ErrorCode.NONE)
        else:
            add(self, records, now_ms, on_result, *([ended] if ended else []))

    patch.setattr(Writes, "add", lazy)


@pytest.mark.parametrize(
    ("mistake", "first"),
    [
        (old_generations_may_commit, 1),
        (silent_members_stay, 0),
        (offsets_are_answered_before_they_are_committed, 17),
        (generations_do_not_count, 0),
        (instances_are_not_fenced, 14),
        (sessions_do_not_begin_with_a_new_coordinator, 0),
        (the_first_record_of_a_key_holds, 0),
        (shares_are_given_out_before_they_are_stored, 3),
        (rebalances_wait_for_ever, 0),
        (waiting_members_expire, 0),
        (acknowledged_offsets_are_not_written, 0),
    ],
)
def test_a_mistake_is_found(mistake, first, monkeypatch):
    """The search begins at the seed that is known to find the mistake."""
    mistake(monkeypatch)
    with pytest.raises(Broken):
        for seed in range(first, first + SEEDS_TO_FIND_IT):
            World(seed).play()
