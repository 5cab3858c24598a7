"""`pytest --mini-real` on redis-server.

To try Apache Kafka and RabbitMQ too, run `pytest --mini-real` on test_fixtures.py, test_link.py and the examples.
"""

import pytest

from mini_infra.testing import Redis, ServerError
from tests.testing.rig import pytest_in
from tooling.processes import rabbit

SUITE = """
import pytest, redis

@pytest.fixture
def mini_settings():
    return {"redis": {"requirepass": "a secret", "lazyfree-lazy-expire": True}}

@pytest.mark.parametrize("attempt", range(2))
def test_redis(mini_redis, redis_client, attempt):
    assert "redis-server" in redis_client.info()["executable"]
    assert redis_client.incr("count") == 1
    mini_redis.kill()
    mini_redis.restart()
    mini_redis.pause()
    with pytest.raises(redis.TimeoutError):
        redis.Redis.from_url(mini_redis.url, socket_timeout=0.05, retry=None).ping()
    mini_redis.resume()
    assert redis_client.incr("count") == 2

def test_for_the_whole_run(redis_client_session):
    assert "redis-server" in redis_client_session.info()["executable"]

def test_a_server_without_a_real_counterpart(mini_kv):
    assert mini_kv.pid and not mini_kv.real

def test_a_clock_that_cannot_move(mini_redis):
    mini_redis.advance(hours=1)
    raise AssertionError("must be skipped")

def test_an_engine_that_is_missing(kafka_bootstrap):
    raise AssertionError("must be skipped")
"""


def test_a_suite_runs_on_the_real_redis_and_skips_what_is_not_installed(tmp_path, monkeypatch):
    (tmp_path / "test_it.py").write_text(SUITE)
    monkeypatch.setenv("REAL_KAFKA", str(tmp_path))
    ran = pytest_in(tmp_path, "--mini-real", "-rs")
    assert "4 passed, 2 skipped" in ran.stdout, ran.stdout
    assert "the clock of a real engine cannot be advanced" in ran.stdout
    assert "holds no Apache Kafka" in ran.stdout or "java is not here" in ran.stdout

    ran = pytest_in(tmp_path, "--mini-real-strict", "-k", "missing or whole_run")
    assert ran.returncode == 1 and "1 passed, 4 deselected, 1 error" in ran.stdout, ran.stdout


def test_rabbitmq_is_found_on_the_path(tmp_path, monkeypatch):
    monkeypatch.setattr(rabbit, "SCRIPTS", tmp_path / "not Debian")
    monkeypatch.setenv("PATH", str(tmp_path))
    for name in ("rabbitmq-server", "epmd"):
        (tmp_path / name).touch(0o700)
    assert rabbit.server_script() == tmp_path / "rabbitmq-server"


def test_a_server_that_has_the_port_already_is_not_taken_for_the_engine(mini_redis):
    with pytest.raises(ServerError, match="already in use"), Redis({"port": mini_redis.port}, real=True):
        pass
