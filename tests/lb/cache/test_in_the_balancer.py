"""The cache among the other steps of a request, across reloads, and within its memory."""

import asyncio
import gc
import tracemalloc

import pytest

from lb.config.configuration import ConfigError
from lb.config.explaining import explain
from lb.config.reading import read_configuration
from tests.lb.cache.cached import FRESH, GUESSING, date, get, is_hit, lines, response, start, totals
from tests.lb.rig import on_sockets, request, simulated

OLD = f"Last-Modified: {date(-1000)}"
BY_FIELD = 'routes = [{ header.A = "1", pool = "web" }, { header.A = "2", pool = "web", cache = {} }]'


async def hits(rig, *all_fields, **named):
    return [is_hit(await get(rig, fields, **named)) for fields in all_fields]


@simulated
async def test_a_repeated_hit_equals_the_first_and_is_given_to_no_other_request(rig):
    await start(rig, response(f"{FRESH} | Vary: A"))
    _, first, repeated = [await get(rig, "A: 1") for _ in range(3)]
    assert (
        list(first.head.headers)[:-1] == list(repeated.head.headers)[:-1]
        and first["x-request-id"] != repeated["x-request-id"]
    )
    assert ((await get(rig, "A: 1 | Range: bytes=1-")).body, (await get(rig, "A: 1", method="HEAD")).body) == (
        b"ne",
        b"",
    )
    assert await hits(rig, "A: 2", "A: 1 | a: 1", 'A: 1 | If-Match: "x"', "A: 1 | Pragma: no-cache") == [False] * 4


@simulated
async def test_each_route_has_its_own_responses_and_a_write_invalidates_them_all(rig):
    await start(rig, listener=BY_FIELD)
    assert await hits(rig, *["", "A: 1", "A: 2"] * 2) == [False] * 3 + [True] * 3
    await get(rig, "A: 1", method="DELETE")
    assert (totals(rig)["objects"], totals(rig)["size"]) == (0, 2 * 64 * 2**20)


@pytest.mark.parametrize("fields", ["", 'Idempotency-Key: "a"'])
@simulated
async def test_a_write_on_a_route_without_a_cache_invalidates_too(rig, fields):
    (await rig.origin()).answer = response()
    await rig.start('idempotency.who = "anyone"\nroutes = [{ method = "GET", pool = "web", cache = {} }]')
    await get(rig)
    assert ((await get(rig, fields, method="POST"))["cache-status"], totals(rig)["objects"]) == ("", 0)


@simulated
async def test_a_route_may_go_past_its_listeners_cache_and_its_writes_still_invalidate(rig):
    await start(rig, listener='routes = [{ header.A = "1", pool = "web", cache = false }]')
    assert await hits(rig, "A: 1", "A: 1", "", "", "A: 1") == [False, False, False, True, False]
    await get(rig, "A: 1", method="PUT")
    assert totals(rig)["objects"] == 0
    assert "past the cache" in " ".join(explain(read_configuration(rig.content, None)))


@simulated
async def test_a_request_with_a_named_cookie_neither_fills_the_cache_nor_is_answered_by_it(rig):
    await start(rig, cache='{ bypass_cookies = ["sid", "wp_*"] }')
    named = ["Cookie: sid=1", "Cookie: a=1;sid =", "Cookie: a=1 | cookie: wp_7=1", "Cookie: a=1, sid=2"]
    others = ["", "Cookie: sid2=1; xsid=1", "Cookie: a=sid=1; wp=1"]
    assert await hits(rig, *named, *others, *named) == [False] * 5 + [True] * 2 + [False] * 4


@simulated
async def test_a_purge_finds_every_spelling_of_a_path_and_refuses_an_inner_star(rig):
    await start(rig)
    for target in "/caf%C3%A9", "/caf%c3%a9", "/a%20b", "/a*b", "/img/a.png", "/img/b/c", "/cafe":
        await get(rig, target=target)
    purge = rig.server.shared.caches.purge
    for pattern in b"/img/*.png", b"*.png", b"/*/a*":
        with pytest.raises(ValueError, match="only at the end"):
            sum(purge(pattern))
    assert [sum(purge(each.encode())) for each in ("/café", "shop/a b", "/a%2Ab", "/img/**", "*")] == [2, 1, 1, 2, 1]


@simulated
async def test_the_sides_of_a_split_do_not_mix(rig):
    old, new = await rig.several("ab")
    old.answer, new.answer = response(body=b"old"), response(body=b"new")
    split = 'cache = {}\nsplit = { pool = "new", percent = 50, by = "header:Visitor" }'
    await rig.start(split, f"[pools.new]\nbackends = [{new.port}]", [old.port])
    cached = [(await get(rig, f"Visitor: {user}")).body for user in range(10)]
    assert (len(old.requests), len(new.requests)) == (1, 1)
    assert cached == [(await get(rig, f"Visitor: {user} | Cache-Control: no-store")).body for user in range(10)]


@simulated
async def test_what_a_fallback_pool_answers_is_not_stored(rig):
    gone, sorry = await rig.several("ab")
    sorry.answer = response(body=b"sorry")
    await rig.start("cache = {}", f'fallback_pool = "sorry"\n[pools.sorry]\nbackends = [{sorry.port}]', [gone.port])
    gone.stop()
    assert ((await get(rig)).body, totals(rig)["objects"]) == (b"sorry", 0)


@on_sockets
async def test_deny_and_limits_come_before_the_cache(rig):
    await start(rig, listener='trusted_proxies = "0.0.0.0/0"\ndeny = "192.0.2.9"\nlimit = "2/m"')
    clients = ["192.0.2.1", "192.0.2.1", "192.0.2.1", "192.0.2.9"]
    assert [(await get(rig, f"X-Forwarded-For: {each}")).status for each in clients] == [200, 200, 429, 403]


@simulated
async def test_what_the_balancer_adds_for_one_client_is_not_stored(rig):
    edits = 'response_headers.fill.You = "{request_id}"'
    await start(rig, response(f"{FRESH} | X-Request-Id: echoed"), edits, 'sticky.by = "cookie"')
    first, hit = await get(rig), await get(rig, "X-Request-Id: mine")
    assert first["set-cookie"].startswith("lb_web=") and first["cache-control"] == "max-age=60, private"
    assert [hit[name] for name in ("set-cookie", "cache-control", "x-request-id", "you")] == [
        "",
        "max-age=60",
        "mine",
        "mine",
    ]


@pytest.mark.parametrize(
    ("edits", "answer", "fields", "is_reused"),
    [
        ('fill.Who = "{client}"', OLD, "", False),
        ('fill.Who = "{client}"', FRESH, "", False),
        ('fill.Who = "{client}"', f"{FRESH}, public", "", True),
        ('fill.Who = "{client}"', f"{FRESH} | Vary: Who", "", True),
        ('set.X-Origin-Secret = "sesame"', FRESH, "X-Origin-Secret: mine", True),
        ('add.X-Token = "sesame"', FRESH, "", True),
        ('add.X-Token = "sesame"', FRESH, "X-Token: mine", False),
        ('fill.Who = "{request_id}"', f"{FRESH} | Vary: Who", "", False),
        ('fill.Where = "{scheme}"', OLD, "", True),
        ('remove = "Cookie"', OLD, "Cookie: a=1", True),
        ('remove = "Cache-Control"', FRESH, "Cache-Control: no-cache", True),
        ('set.Authorization = "Basic eDp5"', FRESH, "", False),
    ],
)
@simulated
async def test_the_cache_sees_a_request_after_its_edits(rig, edits, answer, fields, is_reused):
    await start(rig, response(answer), f"request_headers.{edits}", cache=GUESSING)
    assert await hits(rig, fields, fields) == [False, is_reused]


@pytest.mark.parametrize(
    ("cookies", "is_reused"), [("lb_web=1", True), ("lb_web=1; session=ann", False), ("lb_web=1,session=ann", False)]
)
@simulated
async def test_the_sticky_cookie_is_no_credential(rig, cookies, is_reused):
    await start(rig, pool='sticky.by = "cookie"')
    assert await hits(rig, f"Cookie: {cookies}", "") == [False, is_reused]


@simulated
async def test_cache_status_says_that_a_response_was_not_stored_because_of_its_request(rig):
    await start(rig)
    assert (await get(rig, "Cookie: session=ann"))["cache-status"] == "mini-lb; fwd=uri-miss; detail=personal"


@pytest.mark.parametrize("status", [200, 304])
@pytest.mark.parametrize("directive", ["stale-if-error", "stale-while-revalidate"])
@simulated
async def test_a_personal_response_leaves_the_stale_copy_of_the_guests(rig, directive, status):
    fields = f'Cache-Control: max-age=1, {directive}=600 | ETag: "a"'
    origin = await start(rig, response(fields))
    await get(rig)
    await asyncio.sleep(2)
    origin.answer = response(fields, b"ann", status)
    assert not is_hit(await get(rig, "Cookie: session=ann"))
    origin.answer = response(status=500)
    assert (await get(rig)).body == b"one"


@on_sockets
async def test_the_origin_that_a_trusted_proxy_reports_is_part_of_the_key_but_its_client_is_not(rig):
    await start(rig, listener='trusted_proxies = "0.0.0.0/0"')
    origins = [
        "",
        "X-Forwarded-Proto: https",
        "X-Forwarded-Host: a",
        "X-Forwarded-Prefix: /a",
        "Forwarded: for=a;host=a",
    ]
    assert await hits(rig, *origins * 2) == [False] * 5 + [True] * 5
    assert await hits(rig, "X-Forwarded-For: 192.0.2.1", 'Forwarded: For="[::1]";host=a') == [True, True]


@simulated
async def test_a_field_with_underscores_cannot_poison_a_variant(rig):
    await start(rig, response(f"{FRESH} | Vary: Accept-Language"))
    assert await hits(rig, "Accept_Language: de", "", "Accept-Language: de", "X-Forwarded-Host: a") == [False] * 3 + [
        True
    ]


@simulated
async def test_a_response_on_an_authenticated_connection_is_not_stored(rig):
    await start(rig)
    client = await rig.connect()
    await client.ask(b"GET /login HTTP/1.1\r\nHost: shop\r\nAuthorization: NTLM abc\r\n\r\n")
    await client.ask(b"GET /mine HTTP/1.1\r\nHost: shop\r\n\r\n")
    assert totals(rig)["objects"] == 0


@simulated
async def test_a_reload_keeps_the_responses_of_all_routes_that_stay(rig):
    await start(rig, listener=BY_FIELD)
    await hits(rig, "", "A: 1", "A: 2")
    assert await rig.reload(f"cache = {{}}\n{BY_FIELD}", "slow_start = 1") is None
    assert await rig.reload("cache.size = 0") is not None
    assert await hits(rig, "", "A: 1", "A: 2") == [True, True, True]
    await rig.reload("cache = {}\n" + BY_FIELD.replace('"1",', '"1", backend_host = "new",'))
    assert await hits(rig, "", "A: 1", "A: 2") == [True, False, True]
    await rig.reload('cache = {}\nbackend_host = "new"')
    assert (totals(rig)["objects"], totals(rig)["size"]) == (0, 64 * 2**20)
    await rig.reload("")
    assert (totals(rig), (await get(rig))["cache-status"]) == (None, "")


@simulated
async def test_the_least_recently_used_response_is_evicted_and_variants_are_limited(rig):
    origin = await start(rig, response(body=bytes(100_000)), cache="{ size = 350000, max_object = 100000 }")
    assert [is_hit(await get(rig, target=f"/{each}")) for each in "abcadab"] == [0, 0, 0, 1, 0, 1, 0]
    origin.answer = response(f"{FRESH} | Vary: A")
    await hits(rig, *(f"A: {number}" for number in range(40)))
    assert sum(rig.server.shared.caches.purge(b"/")) == 32


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("answer", "fields", "target"),
    [
        ("", "", ""),
        (" | ".join(f"Field-{number}: value" for number in range(30)), "", ""),
        (f"Long: {'x' * 3000}", "", "x" * 4000),
        ("Vary: A, B, C", f"A: {'x' * 5000} | X-Forwarded-Prefix: /{'x' * 5000}", ""),
    ],
    ids=["tiny", "many fields", "long texts", "long keys"],
)
@on_sockets
async def test_the_heap_of_a_full_cache_is_close_to_its_size_and_not_above(rig, answer, fields, target):
    size = 100_000
    answer = response(f"Cache-Control: max-age=999 | Date: {date(0)} | {answer}")
    await start(rig, answer, 'trusted_proxies = "0.0.0.0/0"', cache=f"{{ size = {size} }}")
    client, number = await rig.connect(), 0

    gc.disable()  # so that only what the purge frees is measured
    tracemalloc.start()
    try:
        while totals(rig)["evictions"] <= totals(rig)["objects"]:
            number += 1
            for _ in range(2):  # a hit adds to the entry
                await client.ask(request(target=f"/{number}{target}", fields=lines(fields)))
            assert totals(rig)["bytes"] <= size
        full = tracemalloc.get_traced_memory()[0]
        sum(rig.server.shared.caches.purge(b"*"))
        assert size / 2 < full - tracemalloc.get_traced_memory()[0] <= size
    finally:
        tracemalloc.stop()
        gc.enable()


@pytest.mark.parametrize(
    ("listener", "reason"),
    [
        ('pool = "web"\ncache = { size = "1MB", max_object = "2MB" }', "max_object is larger than size"),
        ('pool = "web"\ncache.bypass_cookies = "a=1"', "expected the name of a cookie"),
        ('pool = "web"\ncache.name = "a b"', "expected a letter"),
        ('pool = "web"\nmode = "tcp"\ncache = {}', "no effect in mode tcp"),
        ('routes = [{ redirect = "/a", cache = {} }]', "only the answers of a pool are cached"),
    ],
)
def test_a_cache_that_cannot_work_is_a_mistake(listener, reason):
    with pytest.raises(ConfigError, match=reason):
        read_configuration(f"[[listeners]]\nlisten = 1\n{listener}\n[pools.web]\nbackends = [2]", None)
