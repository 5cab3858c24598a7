"""What tools are told of groups."""

from collections.abc import Callable
from types import SimpleNamespace

import pytest

from minikafka.groups.coordinator import Phase
from minikafka.handlers.groups import list_groups
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.groups import ListGroupsRequest, ListGroupsResponse


def coordinating(group: str, *, current: bool = True, phase: Phase = Phase.ACTIVE) -> SimpleNamespace:
    """Return one partition of __consumer_offsets, with one group."""

    def listed(*filters: object) -> list[ListGroupsResponse.Group]:
        if phase is Phase.LOADING:
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
        return [ListGroupsResponse.Group(group_id=group)]

    return SimpleNamespace(current=current, coordinator=SimpleNamespace(phase=phase, list_groups=listed))


@pytest.fixture
def answered() -> Callable[..., tuple[int, list[str]]]:
    """Return a function that sends ListGroups and returns the error and the groups."""

    def ask(*held: SimpleNamespace) -> tuple[int, list[str]]:
        answers: list[ListGroupsResponse] = []
        broker = SimpleNamespace(coordination=SimpleNamespace(led=dict(enumerate(held))))
        list_groups(broker, ListGroupsRequest(), SimpleNamespace(), answers.append)
        return answers[0].error_code, [group.group_id for group in answers[0].groups]

    return ask


def test_groups_that_have_moved_to_another_coordinator_are_left_out(answered):
    moved = coordinating("b", current=False), coordinating("c", phase=Phase.RESIGNED)
    assert answered(coordinating("a"), *moved) == (ErrorCode.NONE, ["a"])


def test_while_groups_are_read_nobody_can_say_which_there_are(answered):
    loading = coordinating("b", phase=Phase.LOADING)
    assert answered(coordinating("a"), loading) == (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, [])
