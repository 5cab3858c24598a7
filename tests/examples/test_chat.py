"""The chat on mini's fixtures: two servers, and one Redis between them."""

import asyncio
from contextlib import aclosing
from uuid import uuid4

import pytest
from fastapi import WebSocketDisconnect
from fastapi.testclient import TestClient
from redis.asyncio import Redis
from starlette.testclient import WebSocketDenialResponse

from examples.chat.chat import accounts, inboxes
from examples.chat.chat.app import create_app

pytestmark = pytest.mark.processes

PASSWORD = "a long password"


@pytest.fixture
def servers(redis_url):
    with TestClient(create_app(redis_url, "one")) as one, TestClient(create_app(redis_url, "two")) as two:
        yield one, two


@pytest.fixture
def session(redis_client):
    """The header fields of three users' sessions, which spare the tests the slow hash of a login."""
    for user in "ann", "bob", "eve":
        redis_client.mset({f"password:{user}": "salt:hash", accounts.session_key(user): user})
    return {user: {"Cookie": f"chat-session={user}"} for user in ("ann", "bob", "eve")}


def message(to, text="hello"):
    return {"id": uuid4().hex, "to": to, "text": text}


def texts(update):
    return [each["text"] for each in update["messages"]]


def refusal(server, path="/socket", **fields):
    with pytest.raises(WebSocketDenialResponse) as denial, server.websocket_connect(path, headers=fields):
        pass
    return denial.value.status_code


def closing_code(socket):
    with pytest.raises(WebSocketDisconnect) as closed:
        while True:
            assert texts(socket.receive_json()) == []
    return closed.value.code


def test_a_login_holds_on_both_servers_until_the_logout(servers, redis_client):
    one, two = servers
    assert (one.get("/people").status_code, refusal(one)) == (401, 401)
    response = one.post("/login", json={"user": "ann", "password": PASSWORD})
    assert "HttpOnly" in response.headers["Set-Cookie"]
    assert two.post("/login", json={"user": "ann", "password": "another password"}).status_code == 401
    stored = str(
        [(key, redis_client.get(key)) for kind in ("password", "session") for key in redis_client.keys(f"{kind}:*")]
    )
    assert PASSWORD not in stored and one.cookies["chat-session"] not in stored

    two.cookies = one.cookies
    with two.websocket_connect("/socket") as socket:
        socket.receive_json()
        one.post("/logout")
        socket.send_json(message("ann"))
        assert closing_code(socket) == 1008


def test_another_origin_is_refused(servers, session):
    for origin in "http://elsewhere.example", "http://testserver:81", "null":
        fields = session["ann"] | {"Origin": origin}
        assert refusal(servers[0], **fields) == 403
        assert servers[0].post("/messages", json=message("bob"), headers=fields).status_code == 403
    fields = session["ann"] | {"Origin": "http://testserver"}
    assert servers[0].post("/messages", json=message("bob"), headers=fields).status_code == 200


def test_a_repeated_message_reaches_the_other_server_once(servers, session):
    one, two = servers
    first = message("bob", "first")
    with two.websocket_connect("/socket", headers=session["bob"]) as bob:
        assert texts(bob.receive_json()) == []
        assert one.post("/messages", json=first, headers=session["ann"]).json() == {"acknowledged": first["id"]}
        while not texts(update := bob.receive_json()):
            pass
    for each in first, message("bob", "second"):
        two.post("/messages", json=each, headers=session["ann"])
    after = update["messages"][0]["number"]
    assert texts(one.get(f"/messages?after={after}", headers=session["bob"]).json()) == ["second"]
    assert texts(one.get("/messages", headers=session["bob"]).json()) == ["first", "second"]


def test_only_members_write_to_a_group_and_read_it(servers, session):
    def post(user, path, body):
        return servers[0].post(path, json=body, headers=session[user]).status_code

    team = {"group": "team", "members": ["bob"]}
    assert [post(user, "/groups", team) for user in ("ann", "ann", "eve")] == [201, 201, 403]
    assert [post(user, "/messages", message("#team", user)) for user in ("ann", "eve")] == [200, 403]
    assert [post("ann", "/messages", message(to, to)) for to in ("bob", "eve", "nobody")] == [200, 200, 403]
    read = {user: texts(servers[1].get("/messages", headers=session[user]).json()) for user in ("bob", "eve")}
    assert read == {"bob": ["ann", "bob"], "eve": ["eve"]}


def test_a_reader_is_online_and_later_last_seen(servers, session, redis_client):
    redis_client.zadd("seen", {"eve": 1000})
    with servers[0].websocket_connect("/socket", headers=session["bob"]) as bob:
        bob.receive_json()
        people = servers[1].get("/people", headers=session["ann"]).json()["people"]
    assert [(each["name"], each["online"]) for each in people] == [("bob", True), ("eve", False)]


def test_bad_input_is_refused(servers, session):
    one, fields = servers[0], session["ann"] | {"Content-Type": "application/json"}
    for body in "", "[", '{"id": "1", "to": "bob", "text": "\\ud800"}', '{"id": "1", "to": "a b", "text": "x"}':
        assert one.post("/messages", content=body, headers=fields).status_code == 422
        with one.websocket_connect("/socket", headers=session["ann"]) as socket:
            socket.send_text(body)
            assert closing_code(socket) == 1007
    assert one.post("/messages", json=message("bob", "x" * 1001), headers=fields).status_code == 422
    assert one.get("/messages?after=$", headers=fields).status_code == 422
    assert 429 in (one.post("/login", json={}).status_code for _ in range(100))


def test_without_redis_nothing_is_acknowledged(servers, session, mini_redis):
    mini_redis.kill()
    assert servers[0].post("/messages", json=message("bob"), headers=session["ann"]).status_code == 503
    assert refusal(servers[0], **session["ann"]) == 503


def test_a_slow_reader_gets_batches_and_is_told_what_has_left_the_history(redis_url, session, monkeypatch):
    monkeypatch.setattr(inboxes, "HISTORY", 5)
    monkeypatch.setattr(inboxes, "BATCH", 3)

    async def read_slowly():
        async with Redis.from_url(redis_url, decode_responses=True) as redis:
            boxes = inboxes.Inboxes(redis)
            async with aclosing(boxes.follow("bob", inboxes.START)) as updates:
                for number in range(20):
                    await boxes.send("ann", inboxes.Message(**message("bob", str(number))))
                    if number == 2:
                        await anext(updates)
                return [await anext(updates), await anext(updates)]

    updates = [(texts(each), each["gap"]) for each in asyncio.run(read_slowly())]
    assert updates == [(["15", "16", "17"], True), (["18", "19"], False)]


def test_a_notice_wakes_a_reader_before_its_next_heartbeat(redis_url, session, monkeypatch):
    monkeypatch.setattr(inboxes, "HEARTBEAT_SECONDS", 3600)

    async def read():
        async with asyncio.timeout(30), Redis.from_url(redis_url, decode_responses=True) as redis:
            one, two = inboxes.Inboxes(redis), inboxes.Inboxes(redis)
            listening = asyncio.create_task(two.listen())
            while not await redis.pubsub_channels():
                pass
            async with aclosing(two.follow("bob", inboxes.START)) as updates:
                await anext(updates)
                await one.send("ann", inboxes.Message(**message("bob")))
                update = await anext(updates)
            listening.cancel()
            return update

    assert texts(asyncio.run(read())) == ["hello"]
