"""The HTTP sites: their ports are bound at the start, and they are built at the first connection."""

import ssl
import subprocess
import sys
from base64 import b64encode

import aiohttp
import pytest

from serving.listener import AddressInUse
from tests.certificates import make_certificate
from tests.minirabbit.live_server import DEADLINE_S, live_server


async def status_of(url, user="guest:guest", **how):
    """The status of a page that a user asks for."""
    login = {"Authorization": f"Basic {b64encode(user.encode()).decode()}"} if user else {}
    async with (
        aiohttp.ClientSession(headers=login, timeout=aiohttp.ClientTimeout(DEADLINE_S)) as client,
        client.get(url, **how) as answer,
    ):
        return answer.status


async def test_the_sites_answer_from_the_first_connection_on():
    async with live_server(management_tcp_port=0, prometheus_tcp_port=0) as live:
        management, metrics = (f"http://127.0.0.1:{site.address[1]}" for site in live.server.sites)
        assert [await status_of(f"{management}/api/overview") for _ in range(2)] == [200, 200]
        assert await status_of(f"{metrics}/metrics") == 200


async def test_a_taken_port_refuses_the_start_and_frees_the_others():
    async with live_server(management_tcp_port=0) as live:
        taken = live.server.sites[0].address[1]
        with pytest.raises(AddressInUse):
            async with live_server(management_tcp_port=0, prometheus_tcp_port=taken):
                pass


async def test_the_management_site_speaks_tls(tmp_path):
    certificate, key = make_certificate(tmp_path)
    settings = {"management_ssl_port": 0, "management_ssl_certfile": certificate, "management_ssl_keyfile": key}
    async with live_server(**settings) as live:
        port = live.server.sites[0].address[1]
        context = ssl.create_default_context(cafile=certificate)
        assert await status_of(f"https://localhost:{port}/api/overview", ssl=context) == 200


async def test_the_metrics_speak_tls_and_each_site_has_its_own_versions(tmp_path):
    certificate, key = make_certificate(tmp_path)
    each = {"port": 0, "certfile": certificate, "keyfile": key}
    settings = {f"{site}_ssl_{name}": value for site in ("management", "prometheus") for name, value in each.items()}
    async with live_server(management_ssl_versions={"1": "tlsv1.3"}, **settings) as live:
        management, metrics = (f"https://localhost:{site.address[1]}" for site in live.server.sites)
        context = ssl.create_default_context(cafile=certificate)
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        assert await status_of(f"{metrics}/metrics", ssl=context) == 200
        with pytest.raises(aiohttp.ClientConnectionError):
            await status_of(management, ssl=context)


async def test_the_metrics_may_need_a_monitoring_user():
    async with live_server(prometheus_tcp_port=0, prometheus_authentication_enabled=True) as live:
        for tag in ("management", "monitoring"):
            live.broker.put_user(tag, "x", [tag])
        url = f"http://127.0.0.1:{live.server.sites[0].address[1]}/metrics"
        users = ("", "monitoring:wrong", "management:x", "monitoring:x")
        assert [await status_of(url, user) for user in users] == [401, 401, 401, 200]


@pytest.mark.processes
def test_a_server_that_nobody_asks_does_without_aiohttp():
    """Importing aiohttp would double the time of a start."""
    code = "import sys, minirabbit.main; sys.exit('aiohttp' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
