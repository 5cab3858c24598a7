"""Cases in which one term of the guard against web pages decides alone."""

from unittest.mock import Mock

from aiohttp import ClientSession
from aiohttp.test_utils import make_mocked_request

from serving.site import REQUESTS_PER_TURN, Guard
from tests.serving.rig import BROWSER, ask, running


async def test_a_browser_that_names_no_origin_may_send_a_change():
    async with running(Guard()) as site:
        assert await ask(site, "POST /", "Host: localhost", BROWSER) == (200, "hello")


async def test_a_client_that_is_no_browser_may_use_any_name_also_after_a_pause_for_others():
    async with running(Guard()) as site, ClientSession(headers={"Host": "any.example"}) as session:
        for _ in range(REQUESTS_PER_TURN):
            async with session.get(f"http://127.0.0.1:{site.addresses[0][1]}/") as response:
                assert await response.text() == "hello"


def test_a_foreign_name_is_refused_if_the_address_of_the_port_is_not_known():
    transport = Mock(**{"get_extra_info.return_value": None})
    request = make_mocked_request(
        "GET", "/", {"Host": "other.example", "User-Agent": "Mozilla/5.0"}, transport=transport
    )
    assert "allowed-hosts" in Guard().rejection_reason(request)
