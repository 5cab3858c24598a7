"""A browser through the forward proxy, whose resolver and dialler know only the test's own servers."""

import pytest

from tests.lb.forward_proxy.outside import PUBLIC
from tests.lb.forward_proxy.rig import start_two_sites
from tests.lb.rig import ok, on_sockets
from tests.page.chromium import LAUNCH


@on_sockets
async def test_chromium_browses_the_listed_site_and_no_other(rig):
    from playwright.async_api import Error, async_playwright

    url, outside = await start_two_sites(rig)
    for origin, text in zip(rig.origins, (b"plain", b"secure"), strict=True):
        origin.answer = ok(text, b"Content-Type: text/html\r\nCache-Control: max-age=60\r\n")
    arguments = [*LAUNCH["args"], "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(**LAUNCH | {"args": arguments}, proxy={"server": url})
        first, second = [await browser.new_page(ignore_https_errors=True) for _ in range(2)]
        assert await (await first.goto("http://a.test/")).text() == "plain"
        assert "hit" in (await second.goto("http://a.test/")).headers["cache-status"]
        assert await (await first.goto("https://a.test/")).text() == "secure"
        assert (await first.goto("http://b.test/")).status == 403
        with pytest.raises(Error, match="ERR_TUNNEL_CONNECTION_FAILED"):
            await first.goto("https://b.test/")
        await browser.close()
    assert set(outside.looked_up) == {"a.test"} and set(outside.dialled) == {(PUBLIC, 80), (PUBLIC, 443)}
