"""The management API: beside the answers of a real RabbitMQ, and what no recording shows."""

import asyncio
import json
from base64 import b64encode

import pytest
from aiohttp import ClientSession

from minirabbit.management.lists import PIECE_BYTES
from minirabbit.management.site import PAGE
from minirabbit.resources.alarms import Alarms
from minirabbit.wire.methods import (
    BasicConsume,
    BasicConsumeOk,
    ChannelClose,
    ConnectionBlocked,
    ConnectionClose,
    QueueDeclare,
)
from tests.minirabbit.brokers import publish
from tests.minirabbit.management import levels
from tests.minirabbit.management.rig import shared_fields, site, without_changing
from tests.minirabbit.management.story import ALL, GET, MESSAGE, RECORDED, STEPS


async def test_every_recorded_question_gets_the_answer_of_the_real_broker():
    recorded = json.loads(RECORDED.read_text())
    different = []
    async with site() as (_, ask, _):
        for (method, path, body), (asked, status, value) in zip(STEPS, recorded, strict=True):
            assert asked == f"{method} {path}"
            our_status, our_value = await ask(method, path, body)
            ours, theirs = shared_fields(without_changing(our_value), without_changing(value))
            if (our_status, ours) != (status, theirs):
                different.append(f"{asked}: {our_status} {ours}, and not {status} {theirs}")
    assert different == []


@pytest.mark.parametrize("path", ["/queues/%2F/jobs", "/exchanges/%2F/amq.topic", "/overview", "/nodes"])
async def test_no_field_that_tools_read_is_missing(path):
    """What Flower, kombu, rabbitmqadmin and the exporters of monitoring programs look at."""
    wanted = {
        "/queues/%2F/jobs": {
            *("name", "vhost", "durable", "auto_delete", "exclusive", "arguments", "type", "state", "node", "policy"),
            *("messages", "messages_ready", "messages_unacknowledged", "consumers", "memory", "message_stats"),
        },
        "/exchanges/%2F/amq.topic": {"name", "vhost", "type", "durable", "auto_delete", "internal", "arguments"},
        "/overview": {
            *(
                "rabbitmq_version",
                "product_name",
                "cluster_name",
                "node",
                "object_totals",
                "queue_totals",
                "message_stats",
            ),
            *("listeners", "exchange_types"),
        },
        "/nodes": {"name", "running", "mem_used", "mem_limit", "mem_alarm", "disk_free", "disk_free_alarm", "uptime"},
    }[path]
    async with site() as (_, ask, _):
        await ask("PUT", "/queues/%2F/jobs", {})
        message = {"routing_key": "jobs", "properties": {}, "payload": "x", "payload_encoding": "string"}
        assert await ask("POST", "/exchanges/%2F/amq.default/publish", message) == (200, {"routed": True})
        status, value = await ask("GET", path)
        assert status == 200
        assert wanted <= (value[0] if isinstance(value, list) else value).keys()


async def test_a_queue_shows_its_persistent_messages_its_first_timestamp_and_its_held_dead_letters(tmp_path):
    holding = {"x-queue-type": "quorum", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
    async with site(dir=str(tmp_path)) as (_, ask, _):
        await ask("PUT", "/queues/%2F/plain", {"durable": True})
        await ask(
            "PUT", "/queues/%2F/safe", {"durable": True, "arguments": {**holding, "x-dead-letter-exchange": "none"}}
        )
        for key, mode, timestamp in (("plain", 1, 7), ("plain", 2, 8), ("safe", 2, 9)):
            properties = {"delivery_mode": mode, "timestamp": timestamp}
            await ask(
                "POST", "/exchanges/%2F/amq.default/publish", {**MESSAGE, "routing_key": key, "properties": properties}
            )
        await ask("POST", "/queues/%2F/safe/get", {**GET, "ackmode": "reject_requeue_false"})
        _, (plain, safe) = await ask("GET", "/queues")
        assert (plain["messages"], plain["messages_persistent"], plain["head_message_timestamp"]) == (2, 1, 7)
        assert (safe["messages"], safe["messages_ready"], safe["messages_dlx"]) == (1, 0, 1)
        assert (await ask("GET", "/overview"))[1]["queue_totals"]["messages"] == 3


async def test_connections_channels_and_consumers_are_shown_and_can_be_closed():
    async with site() as (live, ask, _):
        client = await live.client()
        await client.call(QueueDeclare(queue="jobs"))
        assert await client.call(BasicConsume(queue="jobs", consumer_tag="me")) == BasicConsumeOk("me")
        _, (connection,) = await ask("GET", "/connections")
        _, (channel,) = await ask("GET", "/channels")
        _, (consumer,) = await ask("GET", "/consumers/%2F")
        _, queue = await ask("GET", "/queues/%2F/jobs")
        assert (connection["user"], connection["vhost"], connection["channels"]) == ("guest", "/", 1)
        assert (channel["number"], channel["consumer_count"]) == (1, 1)
        assert consumer["consumer_tag"] == "me" and queue["consumer_details"] == [consumer]
        name = connection["name"].replace(" ", "%20").replace(">", "%3E")
        assert (await ask("DELETE", f"/connections/{name}", **{"X-Reason": "enough"}))[0] == 204
        closed = await client.next()
        assert isinstance(closed, ConnectionClose) and closed.reply_text == "CONNECTION_FORCED - enough"


async def test_during_an_alarm_a_connection_is_blocking_until_it_publishes_and_then_blocked():
    free_bytes = 10
    alarms = Alarms(memory_limit=2**40, paging_ratio=0.5, disk_limit=10)
    async with site(alarms=alarms, disk_free=lambda: free_bytes) as (live, ask, _):

        async def states():
            live.server._check_resources()
            _, connections = await ask("GET", "/connections")
            return [connection["state"] for connection in connections]

        publisher = await live.client()
        await live.client()
        assert await states() == ["running", "running"]
        free_bytes = 9
        assert await states() == ["blocking", "blocking"]
        publisher.publish("nowhere")
        assert await publisher.next() == ConnectionBlocked("low on disk")
        assert await states() == ["blocked", "blocking"]
        free_bytes = 10
        assert await states() == ["running", "running"]


async def test_a_deleted_queue_that_is_exclusive_stays_with_its_client():
    async with site() as (live, ask, _):
        client = await live.client()
        await client.call(QueueDeclare(queue="mine", exclusive=True))
        assert (await ask("DELETE", "/queues/%2F/mine"))[0] == 400
        assert not isinstance(await client.call(QueueDeclare(queue="mine", passive=True)), ChannelClose)


async def test_tags_decide_what_a_user_may_ask():
    async with site() as (_, ask, _):
        for name, tags in (("boss", "administrator"), ("eye", "monitoring"), ("clerk", "management"), ("nobody", "")):
            await ask("PUT", f"/users/{name}", {"password": "x", "tags": tags})
        await ask("PUT", "/permissions/%2F/clerk", ALL)
        await ask("PUT", "/vhosts/closed")

        async def statuses(login):
            return [
                (await ask("GET", path, login=login))[0] for path in ("/queues", "/queues/closed", "/nodes", "/users")
            ]

        assert await statuses("boss:x") == [200, 200, 200, 200]
        assert await statuses("eye:x") == [200, 401, 200, 401]
        assert await statuses("clerk:x") == [200, 401, 401, 401]
        assert await statuses("nobody:x") == [401, 401, 401, 401]
        assert await statuses("boss:wrong") == [401, 401, 401, 401]


@pytest.mark.heavy
async def test_each_route_admits_the_tags_that_the_real_broker_admits():
    async with site() as (_, _, base):
        assert await levels.levels(base) == levels.RECORDED.read_text().splitlines()


async def test_a_page_of_another_site_may_change_nothing():
    """A browser sends a remembered login along, whoever caused the request."""
    async with site() as (_, ask, base):
        assert (await ask("PUT", "/queues/%2F/theirs", {}, Origin="http://example.org"))[0] == 403
        assert (await ask("PUT", "/queues/%2F/ours", {}, Origin=base))[0] == 201
        assert [queue["name"] for queue in (await ask("GET", "/queues"))[1]] == ["ours"]


@pytest.mark.parametrize("body", [b"{bad", b"[1]", b"[" * 100_000, b'"text"', b"\xff\xfe"])
async def test_a_body_that_is_no_object_is_refused(body):
    async with site() as (_, ask, _):
        assert (await ask("PUT", "/queues/%2F/q", body))[0] == 400


@pytest.mark.parametrize("pattern", [None, 5, ["^eu"]])
async def test_a_pattern_that_is_no_text_is_refused(pattern):
    """As a text, the list `["^eu"]` would allow each key that has an `e`."""
    async with site() as (_, ask, _):
        for path in ("/permissions/%2F/guest", "/topic-permissions/%2F/guest"):
            rights = {"exchange": "amq.topic", "configure": "", "write": "", "read": pattern}
            refused = {"error": "bad_request", "reason": "read should be a string"}
            assert await ask("PUT", path, rights) == (400, refused)


async def test_numbers_may_come_as_texts():
    """`rabbitmqadmin get` sends its count as a string."""
    async with site() as (_, ask, _):
        await ask("PUT", "/queues/%2F/q", {"durable": "true"})
        wanted = {"ackmode": "ack_requeue_true", "encoding": "auto"}
        assert await ask("POST", "/queues/%2F/q/get", {**wanted, "count": "3"}) == (200, [])
        assert (await ask("POST", "/queues/%2F/q/get", {**wanted, "count": "many"}))[0] == 400


async def test_flower_finds_the_queues_of_the_default_virtual_host():
    async with site() as (_, ask, _):
        await ask("PUT", "/queues/%2F/celery")
        assert [queue["name"] for queue in (await ask("GET", "/queues//"))[1]] == ["celery"]
        assert (await ask("GET", "/overview/"))[0] == 200


async def test_head_gets_the_status_of_get():
    """A list finds out that its virtual host is missing only when its first object is asked for."""
    expected = {
        ("/overview", "guest:guest"): 200,
        ("/overview", "guest:wrong"): 401,
        ("/health/checks/alarms", "guest:guest"): 200,
        ("/health/checks/is-in-service", "guest:wrong"): 200,
        ("/health/checks/missing", "guest:guest"): 404,
        ("/aliveness-test/%2F", "guest:guest"): 200,
        ("/auth", "guest:wrong"): 200,
        ("/queues/%2F", "guest:guest"): 200,
        ("/queues/missing", "guest:guest"): 404,
        ("/exchanges/missing", "guest:guest"): 404,
        ("/bindings/missing", "guest:guest"): 404,
    }
    async with site() as (_, ask, _):
        for method in "GET", "HEAD":
            statuses = {(path, login): (await ask(method, path, login=login))[0] for path, login in expected}
            assert statuses == expected, method


async def test_head_for_a_long_list_has_no_body():
    """A client would take such a body for the next response on its connection."""
    async with site() as (live, ask, _):
        for name in "abc":
            await ask("PUT", f"/queues/%2F/{name}", {"arguments": {"filler": "x" * (PIECE_BYTES // 2)}})
        _, queues = await ask("GET", "/queues")
        assert len(json.dumps(queues)) > PIECE_BYTES

        reader, writer = await asyncio.open_connection(*live.server.sites[0].address)
        fields = b"Host: localhost\r\nAuthorization: Basic %s\r\nConnection: close" % b64encode(b"guest:guest")
        writer.write(b"HEAD /api/queues HTTP/1.1\r\n%s\r\n\r\n" % fields)
        response = await reader.read()
        writer.close()
        head, _, body = response.partition(b"\r\n\r\n")
        assert (head.splitlines()[0], body) == (b"HTTP/1.1 200 OK", b"")
        assert b"Content-Length: 0" not in head


async def test_names_with_any_character_find_their_queue():
    async with site() as (live, ask, _):
        client = await live.client()
        await client.call(QueueDeclare(queue="a/b c?d#é%2F"))
        (queue,) = (await ask("GET", "/queues"))[1]
        assert queue["name"] == "a/b c?d#é%2F"
        assert (await ask("GET", "/queues/%2F/a%2Fb%20c%3Fd%23%C3%A9%252F"))[1]["name"] == queue["name"]


async def test_definitions_go_out_and_come_back():
    async with site() as (_, ask, _):
        await ask("PUT", "/queues/%2F/jobs", {"durable": True})
        _, document = await ask("GET", "/definitions")
        assert [queue["name"] for queue in document["queues"]] == ["jobs"]
        await ask("DELETE", "/queues/%2F/jobs")
        assert (await ask("POST", "/definitions", document))[0] == 204
        assert (await ask("GET", "/queues/%2F/jobs"))[0] == 200


@pytest.mark.parametrize("kind", ["classic", "quorum"])
async def test_the_single_active_consumer_is_called_so(kind):
    async with site() as (live, ask, _):
        client = await live.client()
        arguments = {"x-queue-type": kind, "x-single-active-consumer": True}
        await client.call(QueueDeclare(queue="single", durable=True, arguments=arguments))
        await client.call(QueueDeclare(queue="usual", durable=True))
        for queue in "single", "single", "usual":
            await client.call(BasicConsume(queue=queue))
        _, consumers = await ask("GET", "/consumers")
        activity = [(each["active"], each["activity_status"]) for each in consumers]
        assert activity == [(True, "single_active"), (False, "waiting"), (True, "up")]


async def test_peek_shows_what_get_would_and_needs_the_same_rights():
    async with site() as (live, ask, _):
        client = await live.client()
        await client.call(QueueDeclare(queue="jobs", durable=True))
        await client.call(QueueDeclare(queue="mine", exclusive=True))
        for number in range(7):
            publish(live.broker.virtual_hosts["/"], "jobs", b"%d" % number)
        peeked = await ask("GET", "/queues/%2F/jobs/peek")
        assert peeked == await ask("POST", "/queues/%2F/jobs/get", GET)

        await ask("PUT", "/users/ann", {"password": "x", "tags": "administrator"})
        assert (await ask("GET", "/queues/%2F/jobs/peek", login="ann:x"))[0] == 401
        await ask("PUT", "/permissions/%2F/ann", {**ALL, "read": "^other$"})
        assert (await ask("GET", "/queues/%2F/jobs/peek", login="ann:x"))[0] == 401
        assert [(await ask("GET", f"/queues/%2F/{name}/peek"))[0] for name in ("mine", "none")] == [400, 404]


REJECT = {"count": 1, "ackmode": "reject_requeue_false", "encoding": "auto"}
TO_DEAD = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
TO_FULL = {**TO_DEAD, "x-dead-letter-routing-key": "full"}
HOLDS = {"x-queue-type": "quorum", "x-overflow": "reject-publish", "x-dead-letter-strategy": "at-least-once"}
FATES = [
    ({}, "It is dropped: the queue has no dead-letter exchange."),
    (TO_DEAD, "It goes to queue 'dead'."),
    (TO_FULL, "Queue 'full' is full, and refuses it."),
    (TO_FULL | HOLDS, "It is held until queue 'full' has room."),
    ({"x-dead-letter-exchange": "gone"}, "It is dropped: its dead-letter exchange 'gone' does not exist."),
    (
        {"x-dead-letter-exchange": "gone"} | HOLDS,
        "The queue holds it, and tries again: its dead-letter exchange 'gone' does not exist.",
    ),
]


async def test_get_says_what_becomes_of_a_rejected_message_only_if_it_is_asked():
    async with site() as (live, ask, _):
        host = live.broker.virtual_hosts["/"]
        dead = host.declare_queue(None, "dead", durable=True)
        host.declare_queue(None, "full", durable=True, arguments={"x-max-length": 0, "x-overflow": "reject-publish"})
        for number, (arguments, fate) in enumerate(FATES):
            host.declare_queue(None, f"work-{number}", durable=True, arguments=arguments)
            publish(host, f"work-{number}")
            _, [rejected] = await ask("POST", f"/queues/%2F/work-{number}/get?explain=true", REJECT)
            assert rejected["fate"] == fate
        assert dead.ready_count == 1

        _, [rejected] = await ask("POST", "/queues/%2F/dead/get", REJECT)
        assert "fate" not in rejected


async def test_headers_that_are_no_object_are_refused_by_name():
    async with site() as (_, ask, _):
        for headers in 5, [1], "a", False:
            body = {**MESSAGE, "routing_key": "jobs", "properties": {"headers": headers}}
            status, refusal = await ask("POST", "/exchanges/%2F/amq.default/publish", body)
            assert (status, refusal["reason"]) == (400, "headers should be a JSON object")


async def test_a_tilde_in_a_name_is_an_escape_only_if_the_query_says_so():
    async with site() as (live, ask, _):
        await ask("PUT", "/queues/~2F/a~2Fb~7E2F?escaped=true", {"durable": True})
        await ask("PUT", "/queues/%2F/c~2Fd", {"durable": True})
        assert list(live.broker.virtual_hosts["/"].queues) == ["a/b~2F", "c~2Fd"]


async def test_the_page_loads_nothing_from_elsewhere_and_shows_no_text_as_html():
    async with site() as (_, _, base), ClientSession() as session:
        for name in ("", *PAGE):
            async with session.get(f"{base}/{name}") as answer:
                text = await answer.text()
                assert answer.status == 200 and "default-src 'self'" in answer.headers["Content-Security-Policy"]
                assert "innerHTML" not in text and "https://" not in text


async def test_a_policy_needs_the_tag_and_access_to_its_virtual_host():
    policy = {"pattern": ".", "definition": {"max-length": 0}}
    async with site() as (_, ask, _):
        await ask("PUT", "/vhosts/other", {})
        for name, tags in (("eye", "monitoring"), ("both", "monitoring,policymaker")):
            await ask("PUT", f"/users/{name}", {"password": "x", "tags": tags})
            await ask("PUT", f"/permissions/%2F/{name}", {"configure": "", "write": "", "read": ""})
        attempts = [("eye", "%2F"), ("both", "other"), ("both", "%2F")]
        assert [(await ask("PUT", f"/policies/{host}/p", policy, f"{user}:x"))[0] for user, host in attempts] == [
            401,
            401,
            201,
        ]


@pytest.mark.parametrize("properties", [{"expiration": "soon"}, {"user_id": "another"}])
async def test_a_publish_over_http_is_checked_like_any_other(properties):
    message = {"routing_key": "q", "properties": properties, "payload": "", "payload_encoding": "string"}
    async with site() as (_, ask, _):
        await ask("PUT", "/queues/%2F/q", {})
        assert (await ask("POST", "/exchanges/%2F/amq.default/publish", message))[0] == 400


async def test_the_settings_that_protect_the_site_take_effect():
    settings = {"management_hsts_policy": "max-age=60", "management_csp_policy": "img-src 'none'"}
    async with site(management_http_max_body_size=100, **settings) as (_, _, base), ClientSession() as session:
        async with session.get(base) as page:
            assert page.headers["Strict-Transport-Security"] == "max-age=60"
            assert page.headers.getall("Content-Security-Policy")[1:] == ["img-src 'none'"]
        async with session.put(
            f"{base}/api/queues/%2F/q".replace("//", "//guest:guest@"), data=b"{}".ljust(200)
        ) as answer:
            assert answer.status in (400, 413)


async def test_get_shows_more_messages_than_one_turn_may_take():
    async with site() as (live, ask, _):
        await ask("PUT", "/queues/%2F/jobs")
        for _ in range(200):
            publish(live.broker.virtual_hosts["/"], "jobs")
        status, shown = await ask("POST", "/queues/%2F/jobs/get", {**GET, "count": 200})
        assert (status, len(shown)) == (200, 200)
