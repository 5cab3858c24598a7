"""Cases in which one term of a rule for logins or permissions decides alone."""

from unittest.mock import Mock

import pytest
from aiohttp import ClientSession

from minirabbit.connections.handshake import read_amqplain
from minirabbit.definitions.access import BadUser, Permission, User, check, check_limits
from minirabbit.errors import SyntaxFault
from minirabbit.management.site import is_local
from minirabbit.wire.methods import ConnectionOpenOk, QueueDeclare
from tests.minirabbit.management.rig import site
from tests.minirabbit.memory_client import Client, make_broker


@pytest.mark.parametrize("response", [b"\x05LOGINS\x00\x00\x00\x05guest", b"\x08PASSWORDS\x00\x00\x00\x05guest"])
def test_amqplain_needs_both_the_name_and_the_password(response):
    with pytest.raises(SyntaxFault, match="LOGIN and PASSWORD"):
        read_amqplain(response)


def test_a_client_that_has_not_logged_in_takes_no_place_under_the_limit_of_connections():
    broker = make_broker(connection_max=1)
    Client(broker, open_channel=False)
    assert Client(broker, open_channel=False).log_in() == [ConnectionOpenOk()]


def test_a_queue_with_a_dead_letter_exchange_is_checked_under_the_name_that_the_server_gives_it():
    user = User("ann")
    user.permissions["/"] = Permission(r"^amq\.gen", "^dead$", r"^amq\.gen")
    assert check(user, "/", QueueDeclare("", arguments={"x-dead-letter-exchange": "dead"}), "amq.gen-1") is None


def test_a_boolean_is_no_limit():
    with pytest.raises(BadUser, match="should be a number"):
        check_limits({"max-channels": True})


def test_a_request_without_a_known_address_is_not_local():
    assert not is_local(Mock(remote=None))


async def test_a_user_without_the_tag_monitoring_sees_its_own_limits_only():
    async with site() as (live, ask, _):
        for name in ("ann", "bob"):
            live.server.broker.put_user(name, password="secret", tags=["management"], limits={"max-channels": 1})
        assert await ask("GET", "/user-limits", login="ann:secret") == (
            200,
            [{"user": "ann", "value": {"max-channels": 1}}],
        )


async def test_the_lock_on_operator_policies_spares_other_parameters():
    async with site(management_restrictions_operator_policy_changes_disabled=True) as (_, ask, _):
        assert (await ask("PUT", "/parameters/vhost-limits/%2F/limits", {"value": {"max-queues": 1}}))[0] == 201


async def test_under_a_foreign_name_a_browser_is_refused_only_as_guest():
    browser = {"User-Agent": "Mozilla/5.0", "Host": "other.example"}
    async with site() as (live, ask, base), ClientSession() as session:
        live.server.broker.put_user("ann", password="secret", tags=["management"])
        statuses = [(await ask("GET", "/whoami", login=login, **browser))[0] for login in ("guest:guest", "ann:secret")]
        async with session.get(f"{base}/api/whoami", headers=browser) as without_login:
            assert [*statuses, without_login.status] == [403, 200, 401]
