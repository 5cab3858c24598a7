"""Odd names, spellings and values: whatever the API accepts, it can address, show, match, export and import."""

import json
import math
from urllib.parse import quote

import pytest
from aiohttp import ClientSession, FormData

from minirabbit.cluster.changes import apply_change, encode_change, pieces_of
from minirabbit.definitions.document import items_of
from minirabbit.definitions.transfer import export_definitions
from minirabbit.management.views import as_json
from minirabbit.wire.methods import QueueDeclare
from minirabbit.wire.types import Timestamp
from tests.minirabbit.brokers import make_broker
from tests.minirabbit.management.rig import site
from tests.minirabbit.management.story import ALL, GET, MESSAGE

POLICY = {"pattern": ".", "definition": {"max-length": 1}}
JOBS = json.dumps({"queues": [{"name": "café", "vhost": "/"}]}, ensure_ascii=False, indent=1).encode()
GUEST = {"Authorization": "Basic Z3Vlc3Q6Z3Vlc3Q="}


def with_1e400(body):
    """Return the JSON of a body, with its infinities as numbers that JSON allows."""
    return json.dumps(body).replace("Infinity", "1e400").encode()


# -- names and spellings ----------------------------------------------------------------------------------------------


async def test_a_name_with_braces_can_be_created_read_and_deleted():
    name = quote("${queue.name}")
    objects = {
        f"/vhosts/{name}": {},
        f"/users/{name}": {"tags": ""},
        f"/permissions/{name}/{name}": ALL,
        f"/queues/{name}/{name}": {},
        f"/exchanges/{name}/{name}": {},
        f"/policies/{name}/{name}": POLICY,
        f"/operator-policies/{name}/{name}": POLICY,
        f"/global-parameters/{name}": {"value": 1},
    }
    bindings = f"/bindings/{name}/e/{name}/q/{name}"
    async with site() as (_, ask, _):
        assert {(await ask("PUT", path, body))[0] for path, body in objects.items()} == {201}
        assert (await ask("POST", bindings, {}))[0] == 201
        assert {(await ask("GET", path))[0] for path in (*objects, bindings)} == {200}
        assert {(await ask("DELETE", path))[0] for path in reversed(objects)} == {204}


async def test_a_publish_may_name_the_default_exchange_by_its_empty_name():
    async with site() as (_, ask, _):
        await ask("PUT", "/queues/%2F/jobs")
        assert await ask("POST", "/exchanges/%2F//publish", {**MESSAGE, "routing_key": "jobs"}) == (
            200,
            {"routed": True},
        )


@pytest.mark.parametrize(
    ("path", "field", "content", "status", "queues"),
    [
        ("/definitions", "file", JOBS, 204, ["café"]),
        ("/definitions/%2F", "file", JOBS, 204, ["café"]),
        ("/definitions", "other", JOBS, 400, []),
        ("/definitions", "file", b"{bad", 400, []),
        ("/definitions", "file", JOBS.ljust(2000), 413, []),
    ],
    ids=["all", "one virtual host", "no file", "no JSON", "too large"],
)
async def test_definitions_may_come_as_the_file_of_a_form(path, field, content, status, queues):
    form = FormData({"comment": "first"})
    form.add_field(field, content, filename="definitions.json")
    async with (
        site(management_http_max_body_size=1000) as (live, _, base),
        ClientSession() as session,
        session.post(f"{base}/api{path}", data=form, headers=GUEST) as answer,
    ):
        assert (answer.status, list(live.broker.virtual_hosts["/"].queues)) == (status, queues)


async def test_a_malformed_form_is_refused():
    form = b"--b\r\nContent-Disposition: form-data; name*=a; name*0=b\r\n\r\n{}\r\n--b--\r\n"
    async with site() as (_, ask, _):
        assert (await ask("POST", "/definitions", form, **{"Content-Type": "multipart/form-data; boundary=b"}))[
            0
        ] == 400


async def test_json_that_only_claims_to_be_a_form_is_imported():
    async with site() as (_, ask, _):
        assert (await ask("POST", "/definitions", JOBS, **{"Content-Type": "multipart/form-data"}))[0] == 204


# -- export and import ------------------------------------------------------------------------------------------------


async def test_a_classic_queue_comes_back_as_classic_after_the_default_type_has_changed():
    async with site() as (_, ask, _):
        await ask("PUT", "/vhosts/shop")
        await ask("PUT", "/queues/shop/jobs", {"durable": True})
        await ask("PUT", "/queues/shop/ranked", {"durable": True, "arguments": {"x-max-priority": 3}})
        await ask("PUT", "/vhosts/shop", {"default_queue_type": "quorum"})
        _, document = await ask("GET", "/definitions")
        assert (await ask("GET", "/queues/shop/jobs"))[1]["arguments"] == {}
        await ask("DELETE", "/vhosts/shop")
        assert (await ask("POST", "/definitions", document))[0] == 204
        assert [queue["type"] for queue in (await ask("GET", "/queues/shop"))[1]] == ["classic", "classic"]


ODD_CHANGES = [
    ("PUT", "/vhosts/shop", {"description": 2024}),
    ("PUT", "/vhosts/shop", {"description": {"a": [None, math.inf]}}),
    ("PUT", "/vhosts/shop", {"default_queue_type": False}),
    ("POST", "/definitions", {"vhosts": [{"name": "shop", "metadata": {"tags": 5}}]}),
    ("POST", "/definitions", {"vhosts": [{"name": "shop", "metadata": {"name": 5}}]}),
    ("PUT", "/global-parameters/nothing", {"value": None}),
    ("PUT", "/queues/%2F/q", {"arguments": {"a": math.inf}}),
    ("PUT", "/policies/%2F/p", {**POLICY, "priority": math.inf}),
    ("PUT", "/operator-policies/%2F/p", {**POLICY, "priority": -math.inf}),
]


@pytest.mark.parametrize(("method", "path", "body"), ODD_CHANGES, ids=lambda value: str(value)[-40:])
async def test_the_export_after_an_odd_change_loads_into_a_broker_and_into_a_cluster(method, path, body):
    async with site() as (_, ask, _):
        assert (await ask(method, path, with_1e400(body)))[0] in (201, 204)
        _, document = await ask("GET", "/definitions")
    async with site() as (_, ask, _):
        assert await ask("POST", "/definitions", document) == (204, None)
        assert await ask("GET", "/definitions") == (200, document)

    member = make_broker()
    for piece in pieces_of(member, items_of(document)):
        apply_change(member, encode_change("import", piece))
    assert json.loads(as_json(export_definitions(member))) == document


async def test_numbers_that_json_lacks_are_shown_as_texts():
    numbers = {"a": math.nan, "b": [math.inf, {"c": -math.inf}], "d": 1.5}
    texts = {"a": "NaN", "b": ["Infinity", {"c": "-Infinity"}], "d": 1.5}
    async with site() as (live, ask, _):
        client = await live.client()
        await client.call(QueueDeclare(queue="jobs", arguments=numbers))
        assert (await ask("GET", "/queues?columns=arguments"))[1] == [{"arguments": texts}]

        message = {**MESSAGE, "routing_key": "jobs", "properties": {"headers": {"a": math.inf}}}
        await ask("POST", "/exchanges/%2F/amq.default/publish", with_1e400(message))
        _, (shown,) = await ask("POST", "/queues/%2F/jobs/get", GET)
        assert shown["properties"] == {"headers": {"a": "Infinity"}}


async def test_only_an_empty_list_may_stand_for_a_table_of_headers():
    async with site() as (live, ask, _):
        client = await live.client()
        await client.call(QueueDeclare(queue="jobs"))
        for headers, expected in (([], 200), (["a"], 400), ("", 400)):
            message = {**MESSAGE, "routing_key": "jobs", "properties": {"headers": headers}}
            status, _ = await ask("POST", "/exchanges/%2F/amq.default/publish", message)
            assert status == expected

        _, (shown,) = await ask("POST", "/queues/%2F/jobs/get", GET)
        assert shown["properties"] == {"headers": {}}


async def test_the_export_of_the_largest_timestamp_can_be_imported(tmp_path):
    async with site(dir=str(tmp_path)) as (live, ask, _):
        client = await live.client()
        await client.call(QueueDeclare(queue="jobs", durable=True, arguments={"until": Timestamp(2**64 - 1)}))
        _, document = await ask("GET", "/definitions")
        await ask("DELETE", "/queues/%2F/jobs")
        assert await ask("POST", "/definitions", document) == (204, None)


# -- patterns ---------------------------------------------------------------------------------------------------------


async def test_a_permission_with_an_escape_of_python_matches():
    async with site() as (_, ask, _):
        assert (await ask("PUT", "/permissions/%2F/guest", {**ALL, "configure": r"^caf\u00e9"}))[0] == 204
        assert [(await ask("PUT", f"/queues/%2F/{name}"))[0] for name in ("café", "tea")] == [201, 401]


async def test_a_topic_permission_that_the_name_of_its_user_makes_invalid_allows_nothing():
    rights = {"exchange": "amq.topic", "write": r"\{username}", "read": ""}
    async with site() as (_, ask, _):
        assert (await ask("PUT", "/topic-permissions/%2F/guest", rights))[0] == 201
        status, answer = await ask("POST", "/exchanges/%2F/amq.topic/publish", MESSAGE)
        assert (status, answer["reason"].split(" - ")[0]) == (400, "403 ACCESS_REFUSED")


@pytest.mark.parametrize("pattern", ["(?a)(?u)a", "a{99999999999}"])
async def test_an_invalid_pattern_gets_400_wherever_it_is_sent(pattern):
    policy = {**POLICY, "pattern": pattern}
    requests = [
        ("PUT", "/policies/%2F/p", policy),
        ("PUT", "/operator-policies/%2F/p", policy),
        ("PUT", "/permissions/%2F/guest", {**ALL, "read": pattern}),
        ("PUT", "/topic-permissions/%2F/guest", {**ALL, "exchange": "amq.topic", "read": pattern}),
        ("POST", "/definitions/%2F", {"policies": [{**policy, "name": "p"}]}),
        ("GET", f"/exchanges?page=1&use_regex=true&name={quote(pattern)}"),
        ("GET", f"/health/checks/quorum-queues-without-elected-leaders/all-vhosts/pattern/{quote(pattern)}"),
    ]
    async with site() as (_, ask, _):
        assert [(await ask(*request))[0] for request in requests] == [400] * len(requests)


async def test_a_search_that_takes_too_many_steps_gets_400(monkeypatch):
    monkeypatch.setattr("serving.regex.bounded_search.STEPS_MAX", 100)
    monkeypatch.setattr("serving.regex.bounded_search.LAST_TRY_S", 0.01)
    async with site() as (_, ask, _):
        status, answer = await ask("GET", f"/exchanges?page=1&use_regex=true&name={quote('(((.+)+)+)+!')}")
    assert (status, answer["reason"]) == (400, "name is a regular expression that takes too many steps")


def requests_with_a_policy(pattern):
    policy = {"pattern": pattern, "definition": {"max-length": 1}}
    parameter = {"component": "operator_policy", "value": policy}
    return [
        ("PUT", "/policies/%2F/p", policy),
        ("PUT", "/operator-policies/%2F/p", policy),
        ("POST", "/definitions", {"policies": [{"vhost": "/", "name": "p", **policy}]}),
        ("POST", "/definitions", {"parameters": [{"vhost": "/", "name": "p", **parameter}]}),
    ]


async def test_a_pattern_that_is_slow_to_compile_gets_400(monkeypatch):
    monkeypatch.setattr("minirabbit.management.slow_patterns.COMPILING_S", 0.01)
    pattern = "[a-\uffff]" * 300
    rights = {"configure": "", "write": "", "read": pattern}
    requests = [
        *requests_with_a_policy(pattern),
        ("PUT", "/permissions/%2F/guest", rights),
        ("PUT", "/topic-permissions/%2F/guest", {"exchange": "amq.topic", **rights}),
        ("POST", "/definitions", {"permissions": [{"vhost": "/", "user": "guest", **rights}]}),
        ("GET", f"/exchanges?page=1&use_regex=true&name={quote(pattern)}"),
        ("GET", f"/health/checks/quorum-queues-without-elected-leaders/all-vhosts/pattern/{quote(pattern)}"),
    ]
    async with site() as (_, ask, _):
        for request in requests:
            status, answer = await ask(*request)
            assert (status, answer["reason"]) == (400, "the regular expression takes too long to compile")


async def test_a_policy_that_is_slow_on_the_existing_names_gets_400(monkeypatch):
    monkeypatch.setattr("minirabbit.management.slow_patterns.MATCHING_US", -1_000_000)
    async with site() as (_, ask, _):
        for request in requests_with_a_policy(r"(.+)+\1!"):
            status, answer = await ask(*request)
            assert status == 400 and "too long to match" in answer["reason"]
        assert await ask("GET", "/policies") == (200, [])
        for request in requests_with_a_policy("^jobs"):
            status, _ = await ask(*request)
            assert status in (201, 204)
