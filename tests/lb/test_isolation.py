"""No client gets what belongs to another, and none gets round a route, an edit or a limit."""

import asyncio

import h11
import pytest

from tests.lb.rig import ok, on_sockets, request, simulated

CLOSED = "[[listeners.routes]]\nanswer.status = 403\n"
CHUNKED = "Transfer-Encoding: chunked\r\n"
KEY = "Idempotency-Key: one\r\n"


@pytest.mark.parametrize("login", ["Authorization: NTLM", "authorization: negotiate", "Proxy-Authorization: NTLM"])
@simulated
async def test_an_authenticated_connection_serves_only_its_client(rig, login):
    async def remember_the_user(peer):
        user = ""
        while seen := await peer.read(h11.Connection(h11.SERVER)):
            user = (seen["authorization"] or seen["proxy-authorization"] or user).split(" ")[-1]
            peer.write(ok(user.encode() or b"anonymous"))

    origin = await rig.origin(script=remember_the_user)
    await rig.start()
    ann = await rig.connect()
    assert (await ann.ask(request(fields=f"{login} ann\r\n"))).body == b"ann"
    assert (await rig.who(), (await ann.ask(request())).body, await rig.who()) == ("anonymous", b"ann", "anonymous")
    await asyncio.sleep(5)
    assert (len(origin.peers), len(rig.server.shared.upstreams), rig.backend(origin).private) == (2, 0, {})


@simulated
async def test_an_authenticated_connection_counts_for_max_connections(rig):
    await rig.origin()
    await rig.start(pool="max_connections = 1")
    assert await rig.who(3, fields="Authorization: NTLM ann\r\n") == "aaa"
    assert len(rig.server.shared.upstreams) == 1


@pytest.mark.parametrize(
    ("trust", "allowed", "statuses"),
    [("", "10.0.0.9", [403, 403]), ("", "127.0.0.1", [200, 200]), ("trusted_proxies = '127.0.0.1'", "10.0.0.9", [403, 200])],
)  # fmt: skip
@on_sockets
async def test_a_route_believes_a_forwarding_field_only_from_a_trusted_proxy(rig, trust, allowed, statuses):
    await rig.origin()
    await rig.start(f'{trust}\n[[listeners.routes]]\nheader.X-Forwarded-For = "{allowed}"\npool = "web"\n{CLOSED}')
    assert [(await rig.ask(fields=each)).status for each in ("", "X-Forwarded-For: 10.0.0.9\r\n")] == statuses


@simulated
async def test_a_claimed_address_chooses_neither_a_backend_nor_a_limit(rig):
    await rig.several("abcd")
    (rig.folder / "rules.toml").write_text('[[rules]]\nname = "r"\nwho = "header:X-Forwarded-For"\nlimit = "9/hour"')
    await rig.start('limit_rules = "rules.toml"', 'algorithm = "maglev"\nhash_by = "header:X-Real-IP"')
    answers = [await rig.ask(fields=f"X-Real-IP: 10.0.0.{n}\r\nX-Forwarded-For: 10.0.0.{n}\r\n") for n in range(10)]
    assert (len({each.body for each in answers[:9]}), answers[9].status) == (1, 429)


@simulated
async def test_a_path_is_forwarded_only_if_all_its_readings_choose_one_route(rig):
    origin = await rig.origin()
    await rig.start(f'{CLOSED}path = ["/admin/**", "/projects/*/secrets"]')
    expected = {
        "/admin/users/..%2F..%2Fx": 400,
        "/admin/files/../../x": 400,
        "/admin/%2e%2E/x": 400,
        "/admin%2f..%2fx": 400,
        "/projects/g%2Fa/secrets": 400,
        "/x/../projects/g%2Fa/secrets": 400,
        "/projects/../secrets": 400,
        "/x/../admin": 403,
        "/projects/g%2Fa/issues": 200,
        "/a/../.in_service-known/b?next=/admin/../x": 200,
    }
    assert {target: (await rig.ask(target=target)).status for target in expected} == expected
    assert len(origin.requests) == 2


@simulated
async def test_a_limit_counts_every_reading_of_a_path(rig):
    await rig.origin()
    (rig.folder / "rules.toml").write_text('[[rules]]\nname = "r"\nwho = "ip"\npath = "/search/**"\nlimit = "1/hour"')
    await rig.start('limit_rules = "rules.toml"')
    assert [(await rig.ask(target=each)).status for each in ("/search/a", "/search/../b", "/b")] == [200, 429, 200]


@pytest.mark.parametrize(
    ("who", "fields", "status"),
    [("header:Authorization", "", 400), ("cookie:sid", "Cookie: sid=\r\n", 400), ("anyone", "", 200)],
)
@simulated
async def test_a_key_without_an_owner_is_refused_unless_keys_are_shared(rig, who, fields, status):
    origin = await rig.origin()
    await rig.start(f'idempotency.who = "{who}"')
    assert [(await rig.ask("POST", "/", KEY + fields)).status for _ in range(2)] == [status] * 2
    assert (len(origin.requests), (await rig.ask("POST")).status) == (status == 200, 200)


@simulated
async def test_edits_and_routes_cover_trailers_and_interim_answers(rig):
    origin = await rig.origin()
    origin.answer = b"HTTP/1.1 103 Hints\r\nSecret: 1\r\nLink: l\r\n\r\n"
    origin.answer += b"HTTP/1.1 200 OK\r\n%b\r\n0\r\nSecret: 2\r\nSum: 2\r\n\r\n" % CHUNKED.encode()
    edits = 'request_headers = { remove = "X-User", set.Role = "guest" }\nresponse_headers.remove = "Secret"'
    await rig.start(f'{edits}\n{CLOSED}header.Debug = "*"')
    client = await rig.connect()
    client.write(
        request("POST", fields=CHUNKED) + b"0\r\nX-User: a\r\nX_User: a\r\nRole: a\r\nDebug: 1\r\nSum: 1\r\n\r\n"
    )
    assert await client.reader.readuntil(b"\r\n\r\n") == b"HTTP/1.1 103 Hints\r\nLink: l\r\n\r\n"
    assert ((await client.ask()).trailers, origin.requests[0].trailers) == ([(b"sum", b"2")], [(b"sum", b"1")])


@simulated
async def test_a_backend_that_sets_the_sticky_cookie_is_reported_once(rig, caplog):
    origin = await rig.origin()
    await rig.start(pool='sticky.by = "cookie:login"')
    for cookie, warnings in (b"other", 0), (b"login", 1), (b"login", 1):
        origin.answer = ok(fields=b"Set-Cookie: %b=ann\r\n" % cookie)
        await rig.ask()
        assert caplog.text.count("sets the cookie login") == warnings


OFFICE_ONLY = 'pool = "web"\nallow = "10.0.0.0/8"'


@pytest.mark.parametrize(
    ("route", "target", "status"),
    [
        (OFFICE_ONLY, "/Admin/users", 403),
        (OFFICE_ONLY, "/admin;x=1/users", 403),
        (OFFICE_ONLY, "/admin%5Cusers", 403),
        (OFFICE_ONLY, "/x/..;/admin", 403),
        (OFFICE_ONLY, "/Admin/../x", 403),
        (OFFICE_ONLY, "/Admin/x%5C..%5C..%5Cy", 403),
        (OFFICE_ONLY, "/reports", 403),
        (OFFICE_ONLY, "/Administrator", 200),
        (OFFICE_ONLY, "/admin/login", 200),
        (OFFICE_ONLY, "/ADMIN", 200),
        ('pool = "web"\nallow = "127.0.0.1"', "/Admin", 200),
        ('pool = "web"\ndeny = "127.0.0.1"', "/Admin", 403),
        (OFFICE_ONLY + '\nhost = "other"', "/Admin", 200),
        (OFFICE_ONLY + '\nmethod = "POST"', "/Admin", 200),
        (OFFICE_ONLY + '\nheader.X-Debug = "*"', "/Admin", 200),
        ("answer.status = 404", "/Admin", 403),
        ("answer.status = 410", "/Admin", 200),
    ],
)
@on_sockets
async def test_another_spelling_does_not_get_round_a_route_that_closes_a_path(rig, route, target, status):
    origin = await rig.origin()
    public = '[[listeners.routes]]\npath = ["/admin/login", "/ADMIN"]\npool = "web"\n'
    await rig.start(f'{public}[[listeners.routes]]\npath = ["/admin/**", "/Reports"]\n{route}')
    answer = await rig.ask(target=target)
    assert answer.status == status
    assert (b"some backends read this path as /" in answer.body) == (status == 403)
    assert len(origin.requests) == (status == 200)
