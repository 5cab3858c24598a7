import pytest

from lb.l7 import backend_connection


@pytest.fixture
def busy_clients(monkeypatch):
    """Let each client count as one that has just sent a body, so that its private connection is kept."""
    is_worth_keeping = backend_connection._is_private_worth_keeping

    def for_a_busy_client(forward, now):
        forward.caller.private_used_at = now
        return is_worth_keeping(forward, now)

    monkeypatch.setattr(backend_connection, "_is_private_worth_keeping", for_a_busy_client)
