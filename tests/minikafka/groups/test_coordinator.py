"""The coordinator answers in time, and with errors that each client understands."""

from minikafka.wire.errors import ErrorCode
from tests.minikafka.groups.desk import Desk

PLACE = "orders", 0


def test_a_stable_fetch_whose_commits_are_not_confirmed_in_time_looks_for_another_coordinator():
    """Consumers before 3.9 treat COORDINATOR_NOT_AVAILABLE as fatal here (Kafka `handleOffsetFetchException`)."""
    desk = Desk(auto_commit=False)
    committed = desk.commit({PLACE: 5})
    fetched = desk.fetch([PLACE], require_stable=True)
    desk.run(desk.settings.commit_timeout_ms)
    assert desk.committed_errors(committed) == {PLACE: ErrorCode.COORDINATOR_NOT_AVAILABLE}
    assert fetched.answer.error_code == ErrorCode.NOT_COORDINATOR
