"""With `--mini-real`, the settings of a fixture become the arguments of the real server."""

from mini_infra.testing import real


def test_redis_server_does_not_get_the_version_that_miniredis_reports(monkeypatch):
    started = []
    monkeypatch.setattr(real, "find_redis", lambda: "redis-server")
    monkeypatch.setattr(real.os, "execv", lambda program, words: started.append(words))
    real.become_redis([("redis-version", "7.2"), ("port", "7000")])
    assert started == [["redis-server", "--port", "7000"]]
