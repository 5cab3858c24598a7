"""The shortener on mini's fixtures.  Copy this for an application of your own."""

import asyncio
from contextlib import aclosing
from itertools import count

import pytest
from fastapi.testclient import TestClient

from examples.shortener.shortener.app import create_app
from examples.shortener.shortener.ids import RANGE_SIZE, Ranges, Snowflake, base62
from examples.shortener.shortener.links import Links

LONG = "https://example.org/a/long/address?with=query"


@pytest.fixture
def browser(redis_url, kv_url, tmp_path):
    with TestClient(create_app(redis_url, [kv_url], tmp_path), follow_redirects=False) as client:
        yield client


def shorten(browser, url=LONG, **more):
    return browser.post("/links", json={"url": url, **more})


@pytest.mark.processes
def test_a_link_comes_from_the_store_and_then_from_the_cache(browser, redis_client):
    for ids in "range", "snowflake":
        code = shorten(browser, ids=ids).json()["code"]
        assert [browser.get(f"/links/{code}").json()["source"] for _ in range(2)] == ["store", "cache"]
        assert browser.get(f"/{code}").headers["Location"] == LONG
        assert 0 < redis_client.ttl(f"link:{code}") <= 60


@pytest.mark.processes
async def test_a_burst_waits_for_the_cache_and_spares_the_store(redis_url, redis_client, monkeypatch):
    monkeypatch.setattr("examples.shortener.shortener.links.CACHE_TIMEOUT_SECONDS", 60)
    monkeypatch.setattr("examples.shortener.shortener.links.POOL_WAIT_SECONDS", 60)
    redis_client.set("link:1000000", LONG)
    async with aclosing(Links(redis_url, kv_urls=[])) as links:
        assert set(await asyncio.gather(*(links.find("1000000") for _ in range(300)))) == {(LONG, "cache")}


@pytest.mark.processes
def test_head_is_answered_like_get(browser):
    code = shorten(browser).json()["code"]
    assert browser.head(f"/{code}").headers["Location"] == LONG
    statuses = [browser.head(path).status_code for path in ("/", "/health", f"/links/{code}", "/unknown")]
    assert statuses == [200, 200, 200, 404]


@pytest.mark.processes
def test_a_miss_is_not_cached(browser):
    assert browser.get("/1000000").status_code == 404
    assert shorten(browser).json()["code"] == "1000000"
    assert browser.get("/1000000").status_code == 302


@pytest.mark.processes
def test_it_works_without_its_cache_and_says_503_without_its_store(browser, mini_redis, mini_kv):
    mini_redis.kill()
    code = shorten(browser).json()["code"]
    assert browser.get(f"/{code}").status_code == 302
    mini_kv.kill()
    assert (browser.get(f"/{code}").status_code, shorten(browser).status_code) == (503, 503)
    mini_kv.restart()
    assert browser.get(f"/{code}").status_code == 302


@pytest.mark.processes
def test_only_http_and_https_are_shortened_and_only_twenty_a_minute(browser):
    for url in "javascript:alert(1)", " JavaScript://x/%0aalert(1)", "data:text/html,x", "//example.org", "http://", "":
        assert shorten(browser, url).status_code == 422
    code = shorten(browser, "https://bücher.example/ä\r\nSet-Cookie: a=b").json()["code"]
    assert browser.get(f"/{code}").headers["Location"] == "https://xn--bcher-kva.example/%C3%A4Set-Cookie:%20a=b"
    assert 429 in (shorten(browser).status_code for _ in range(100))


def test_base62():
    assert [base62(number) for number in (0, 61, 62, 62**7 - 1)] == ["0", "Z", "10", "ZZZZZZZ"]


def test_no_id_is_made_twice_by_servers_that_restart_with_clocks_that_step_back(tmp_path):
    file, ids = tmp_path / "ids.sqlite", []
    for _ in range(3):
        clock = count(1_800_000_000_000, -1)
        for generator in Ranges(file), Snowflake(file, clock.__next__), Snowflake(file, lambda: 0):
            ids += [generator.next_id() for _ in range(RANGE_SIZE + 1)]
    assert len(set(ids)) == len(ids) and max(ids) < 2**63
