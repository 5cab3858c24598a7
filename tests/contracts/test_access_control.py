"""Every port rejects cross-origin requests.  Revoking a permission affects open connections.  Secrets are private.

Where clients need a password, nobody can bypass it by impersonating a node (access_control/links.py).
access_control/NAME.py says what a server has, with the classes of access_control/cases.py.
"""

import asyncio
import json
import os
import re
import stat
from fnmatch import fnmatch
from importlib import import_module
from urllib.parse import urlsplit

import pytest

from chaos.planted import Change
from lb import listening
from mini_infra.servers import TABLE
from mini_infra.testing import Kafka, Rabbit, RateLimiter
from mini_infra.testing.kafka_security import PASSWORD, USER, jaas
from minirabbit.definitions.catalog import Catalog
from serving.site import Guard
from tests.contracts import web
from tests.contracts.access_control.cases import CANARY
from tests.contracts.access_control.links import LINKS, WARNING, is_answered, joins_as_rabbit_1
from tests.contracts.access_control.ports import PATHS, Port, from_a_page, ports_of
from tests.contracts.cases import Exempt
from tests.contracts.each_server import REQUIRED, ROWS, each_server
from tests.contracts.rig import files_with, rights_that_stay
from tests.contracts.rig import usual_umask as usual_umask
from tests.contracts.settings.tables import options_of
from tests.lab.conftest import mini as mini
from tests.manual.rig import ROOT
from tooling.processes.rabbit_cluster import Cluster

ROW = {row.name: row for row in ROWS}
OPENS_A_PORT = re.compile(r"(.*[.-])?port|listen|listeners(\..*)?|http|resp|peer")


def about(row):
    return import_module(f"tests.contracts.access_control.{row.name}")


# Ports


def with_every_port(row, folder):
    server = row.fixture()
    server.settings = {"allowed-hosts": "laptop.example", **about(row).every_port(server, folder)}
    return server


def ways_in(row, server, numbers):
    """Yield what a web page can do at these ports, and the rows of UNGUARDED that are not needed."""
    purposes = {port: purpose for purpose, port in server._reserved.items()}
    ports = {purposes.get(number, number): Port(number, "tls" in purposes.get(number, "")) for number in numbers}
    http = {purpose: port for purpose, port in ports.items() if port.status("POST", "/", origin="http://other.example")}
    unguarded = {(purpose, path) for purpose, port in http.items() for path in PATHS if not port.is_guarded(path)}
    rows = about(row).UNGUARDED
    yield from (each for each in unguarded if each not in rows and (each[0], "*") not in rows)
    yield from (f"{each} is not needed" for each in rows if (each[0], each[1].replace("*", "/")) not in unguarded)

    # Another protocol must end the connection at the head of a request, whether the body has come or not.
    others = [port for purpose, port in ports.items() if purpose not in http]
    for port in others:
        port.exchange(from_a_page("POST", "/", length=100))  # raises TimeoutError if the server waits for more
    for purpose, (request, first_answer) in about(row).SMUGGLED.items():
        answers = [port.exchange(from_a_page("POST", "/", body=request)) for port in others]
        answer_alone = ports[purpose].exchange(request, enough=first_answer[-2:])
        if any(first_answer in each for each in answers) or first_answer not in answer_alone:
            yield f"the body of a POST is carried out at the port for {purpose}"


@pytest.mark.processes
@each_server
def test_every_port_rejects_cross_origin_requests(row, tmp_path):
    with with_every_port(row, tmp_path) as server:
        table, numbers = options_of(row), ports_of(server.pid)
        given = {table.find(word[2:]).name for word in server._arguments() if word.startswith("--")}
        opening = {option.name for option in table.options if option.effect and OPENS_A_PORT.fullmatch(option.name)}
        second_names = {"port"} if "listeners.tcp.$name" in given else set()
        assert opening - given == second_names, "every_port must open these too"
        assert numbers >= {server.port}
        assert list(ways_in(row, server, numbers)) == []


@pytest.mark.processes
def test_a_secret_login_works_under_any_name():
    behind_a_proxy = {"User-Agent": "Mozilla/5.0", "Host": "rabbit.example"}
    with (
        Rabbit({"default_user": "ann", "default_pass": "secret"}) as rabbit,
        web.connected(urlsplit(rabbit.management_url).port) as connection,
    ):
        for path in ("/", "/api/overview"):
            assert web.ask_on(connection, "GET", path, None, behind_a_proxy, "ann:secret")[0] == 200


@pytest.mark.processes
def test_the_limiter_decides_about_the_requests_of_any_page():
    with RateLimiter() as limiter:
        port, passed_on = Port(limiter.port, has_tls=False), {"host": "shop.example", "origin": "http://other.example"}
        assert port.status("GET", "/auth", **passed_on) == 200
        assert port.status("POST", "/check", **passed_on) == 400  # it has no body


# Rights


@pytest.mark.processes
@each_server
def test_a_revoked_permission_is_gone_on_an_open_connection(row):
    rights = about(row).RIGHTS
    if isinstance(rights, Exempt):
        assert not any(option.effect and option.secret for option in options_of(row).options), "it has a login"
        return
    with rights.fixture() as server:
        staying = set(rights_that_stay(rights, server))
        assert "Traceback" not in server.log
    reference = " ".join((ROOT / f"docs/{row.fixture.package}.md").read_text().split())
    told = set()
    for patterns, sentence in rights.kept.items():
        assert sentence in reference
        for pattern in patterns:
            names = {name for name in rights.grants if fnmatch(name, pattern)}
            assert names, f"{pattern} is not needed"
            told |= names
    assert staying == told


# Secrets


@pytest.mark.processes
@each_server
def test_files_with_secrets_are_private(row):
    secrets = about(row).SECRETS
    server = (secrets.fixture or row.fixture)()
    server.settings = {
        **REQUIRED.get(row.name, {}),
        **{option.name: CANARY for option in options_of(row).options if option.secret and not option.lacking},
        **secrets.settings(server),
    }
    with server:
        texts = {CANARY, *secrets.write(server)}
        for step in (server.stop, server.restart, server.stop):  # a stop and a start may write the files again
            step()
            found = files_with(texts, server.folder.parent)
            assert len(found) >= secrets.files and not any(found.values()), found


@pytest.mark.processes
def test_mini_up_and_an_export_keep_the_passwords_private(mini, tmp_path):
    export = tmp_path / "definitions.json"
    export.touch()
    try:
        (rabbit,) = json.loads(mini("up -d --json rabbit --port rabbit=0"))
        mini(f"rabbit export {export.name} --api http://127.0.0.1:{rabbit['other_ports']['management']}")
        assert not (tmp_path / "data/control.sock").stat().st_mode & (stat.S_IWGRP | stat.S_IWOTH)
    finally:
        mini("down")
    found = files_with([user["password_hash"] for user in json.loads(export.read_text())["users"]], tmp_path)
    assert len(found) >= 2 and not any(found.values()), found


# Links between nodes


@pytest.mark.processes
@pytest.mark.parametrize("name", [row.name for row in TABLE if row.linked])
def test_a_node_can_be_impersonated_only_without_a_secret_and_the_nodes_warn(name):
    links = LINKS[name]
    if isinstance(links, Exempt):
        assert name == "redis-cluster" or isinstance(about(ROW[name]).RIGHTS, Exempt), "it has a login"
        return
    with links.fixture() as cluster:
        ways = links.pose(cluster)
        assert ways == dict.fromkeys(ways, False) and WARNING not in cluster.log

        # Put the fault back.  The nodes still start, and each way is open.
        cluster.kill()
        for node in cluster.nodes:
            node.settings |= links.unlocked(node)
        cluster.start()
        assert [WARNING in node.log for node in cluster.nodes] == [bool(links.unlocked(node)) for node in cluster.nodes]
        assert links.pose(cluster) == dict.fromkeys(ways, True)


@pytest.mark.processes
def test_mini_up_gives_the_rabbit_nodes_a_private_secret(mini, tmp_path):
    _, *others = mini.rows("up -d rabbit-cluster --port rabbit-cluster=0").values()
    mini("kill rabbit-1")
    assert not joins_as_rabbit_1([row["other_ports"]["cluster"] for row in others])
    secret = (tmp_path / "data/rabbit-cluster/secret.conf").read_text().split()[-1]
    assert files_with([secret], tmp_path) == {"secret.conf": False}
    assert not any(secret in " ".join(child.command) for child in Cluster(tmp_path / "data").children.values())


@pytest.mark.processes
def test_kafkas_controller_does_not_keep_the_fixtures_password_if_the_clients_have_another():
    own = {"listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas("PLAIN").replace(PASSWORD, CANARY)}
    with Kafka({"security.protocol": "SASL_PLAINTEXT", **own}) as kafka:
        assert not is_answered(kafka._port("controller"), lambda caller: caller.logs_in("PLAIN", USER, PASSWORD))


# Planted bugs


async def test_the_contract_notices_a_port_that_answers_under_any_name(tmp_path):
    server, before = with_every_port(ROW["kv"], tmp_path), ports_of(os.getpid())
    with Change(Guard.rejection_reason, "self._may_be_rebound(request)", "False").applied():
        async with server.in_process():
            found = await asyncio.to_thread(list, ways_in(ROW["kv"], server, ports_of(os.getpid()) - before))
    assert {("admin", "/metrics"), ("clients", "/")} <= set(found)


@pytest.mark.parametrize(
    ("name", "fault", "right"),
    [
        (
            "lb",
            Change(listening._access_control, "config.authorities", "None"),
            "certificate: its authority is replaced",
        ),
        ("rabbit", Change(Catalog.put_permission, "self._check_consumers_of(user)", "pass"), "consume: pattern"),
    ],
)
async def test_the_contract_notices_a_right_that_stays(name, fault, right):
    rights = about(ROW[name]).RIGHTS
    server = rights.fixture()
    with fault.applied():
        async with server.in_process():
            assert await asyncio.to_thread(list, rights_that_stay(rights, server, right)) == [right]
