"""curl and httpx through the forward proxy.  They leave the look-up of names to it."""

import asyncio
import ssl

import httpx
import pytest

from tests.lb.forward_proxy.outside import PUBLIC
from tests.lb.forward_proxy.rig import start_two_sites
from tests.lb.rig import on_sockets
from tooling.processes.lb import program


@pytest.mark.processes
@on_sockets
async def test_curl(rig):
    url, _ = await start_two_sites(rig)
    options = "-q", "-s", "--proxy", url, "--noproxy", "", "--proxy-user", "a:b", "--cacert", rig.folder / "a.test.pem"
    urls = "http://a.test", "http://a.test", "https://a.test", "https://b.test"
    curl = await asyncio.create_subprocess_exec(
        program("curl"), *map(str, options), "-w", " %{http_connect}\n", *urls, stdout=asyncio.subprocess.PIPE
    )
    assert (await curl.communicate())[0].split() == b"plain 000 plain 000 secure 200 403".split()
    assert [each["proxy-authorization"] for origin in rig.origins for each in origin.requests] == ["", ""]


@on_sockets
async def test_httpx(rig):
    url, outside = await start_two_sites(rig)
    trusting = ssl.create_default_context(cafile=rig.folder / "a.test.pem")
    async with httpx.AsyncClient(proxy=url, verify=trusting, trust_env=False) as client:
        answers = [await client.get(each) for each in ("http://a.test", "https://a.test") * 2]
        assert (await client.get("http://b.test")).status_code == 403
    assert [each.text for each in answers] == ["plain", "secure"] * 2 and "hit" in answers[2].headers["cache-status"]
    assert outside.dialled == [(PUBLIC, 80), (PUBLIC, 443)]
