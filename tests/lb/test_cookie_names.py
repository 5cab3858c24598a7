"""Sticky cookies of one name end each other's sessions, so the balancer warns of them."""

import pytest

from lb.config.reading import configuration_of
from lb.machine import files_in
from tests.lb.rig import ok, simulated

BY_PATH = {"pool": "a", "routes": [{"path": "/b/**", "pool": "b"}]}


def by_host(first, second):
    return {"routes": [{"host": first, "pool": "a"}, {"host": second, "pool": "b"}]}


@pytest.mark.parametrize(
    ("listeners", "names", "warnings"),
    [
        ([BY_PATH], ("cookie:srv", "cookie:srv"), 1),
        ([BY_PATH], ("cookie", "cookie:lb_a"), 1),
        ([{"pool": "a"}, {"pool": "b"}], ("cookie:srv", "cookie:srv"), 1),
        ([by_host("a.org", ["b.org", "a.org"])], ("cookie:srv", "cookie:srv"), 1),
        ([by_host("www.a.org", "*.a.org")], ("cookie:srv", "cookie:srv"), 1),
        ([by_host("a.org", "b.org")], ("cookie:srv", "cookie:srv"), 0),
        ([{"pool": "a"}], ("cookie:srv", "cookie:srv"), 0),
        ([BY_PATH], ("cookie", "cookie"), 0),
        ([BY_PATH], ("cookie:srv", "cookie:SRV"), 0),
        ([BY_PATH], ("header:srv", "header:srv"), 0),
    ],
)
def test_two_pools_with_one_cookie_get_a_warning_if_they_can_share_a_host(tmp_path, listeners, names, warnings):
    document = {
        "listeners": [listener | {"listen": 8080 + number} for number, listener in enumerate(listeners)],
        "pools": {pool: {"backends": [8001], "sticky": {"by": by}} for pool, by in zip("ab", names, strict=True)},
    }
    configuration = configuration_of(document, files_in(tmp_path), "lb.toml")
    assert sum("the pool a sets the same cookie" in each for each in configuration.warnings) == warnings


@pytest.mark.parametrize("fast_paths", [True, False])
@pytest.mark.parametrize(
    ("by", "set_by_backend", "advice"),
    [
        ("cookie", b"lb_web", ['"cookie:NAME" with another name']),
        ("cookie:srv", b"srv", ['"cookie"']),
        ("cookie", b"session", []),
    ],
)
@simulated
async def test_a_backend_that_sets_the_balancers_cookie_is_logged_once(
    rig, caplog, by, set_by_backend, advice, fast_paths
):
    origin = await rig.origin()
    origin.answer = ok(fields=b"Date: Fri, 15 Jan 2027 08:00:00 GMT\r\nSet-Cookie: %b=1\r\n" % set_by_backend)
    await rig.start(pool=f'sticky.by = "{by}"', fast_paths=fast_paths)
    await rig.who(2)
    assert [message.rpartition(" = ")[2] for message in caplog.messages if "never get it back" in message] == advice
