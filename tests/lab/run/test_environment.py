"""How the variables of the shell, of mini and of a service are combined.  Nothing is started here."""

import json
from unittest.mock import Mock

import pytest

from lab.compose import read_compose
from lab.run.environment import changes_for

PORTS = {"queue": 7001, "cache": 7002, "twin": 7003}
PASSWORDS = {"queue": "secret", "cache": "", "twin": "secret"}


def row_of(name):
    login = {"user": "", "password": PASSWORDS[name]}
    address = {"port": PORTS[name], "other_ports": {}, "url": f"redis://127.0.0.1:{PORTS[name]}"}
    return {"name": name, "cluster": name, "role": "redis", "login": login, **address}


@pytest.fixture
def changes(tmp_path):
    def changes(of_service, of_shell):
        services = {name: {"image": "redis"} for name in PORTS} | {"web": {"environment": of_service}}
        file = tmp_path / "compose.yaml"
        file.write_text(json.dumps({"services": services}))
        members = {name: Mock(ports={"port": port}.copy) for name, port in PORTS.items()}
        lab = Mock(members=members, rows=lambda: list(map(row_of, PORTS)))
        return changes_for(lab, read_compose(tmp_path, [file], as_service="web").application, of_shell, print)

    return changes


def test_the_shells_values_that_a_service_replaces_are_named(changes, capsys):
    changes({"DATABASE": "shop", "SAME": "1", "EMPTIED": ""}, {"DATABASE": "test", "SAME": "1", "EMPTIED": "1"})
    assert "Replaced in your environment: DATABASE, EMPTIED\n" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("of_service", "left_out"),
    [
        ({"REDIS_HOST": "cache", "REDIS_PORT": "6379"}, ["REDIS_URL", "REDIS_PASSWORD"]),
        ({"REDIS_HOST": "cache"}, ["REDIS_URL", "REDIS_PASSWORD"]),
        ({"REDIS_URL": "redis://localhost:7002"}, ["REDIS_PORT", "REDIS_PASSWORD"]),
        ({"REDIS_ADDR": "cache:6379"}, ["REDIS_URL", "REDIS_PORT", "REDIS_PASSWORD"]),
        ({"REDIS_HOST": "twin"}, ["REDIS_URL"]),
        ({"REDIS_HOST": "queue"}, []),
        ({"REDIS_CACHE_URL": "redis://cache"}, []),
        ({}, []),
    ],
)
def test_only_a_variable_that_describes_another_server_is_left_out(changes, of_service, left_out):
    assert [name for name, value in changes(of_service, {}).items() if value is None] == left_out
