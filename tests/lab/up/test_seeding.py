"""The queues of a mini.toml, in a broker whose users have changed since its first start."""

import pytest

from lab.processes.child import ChildError
from lab.up.seeding import Entry, create_queues
from tests.minirabbit.management.story import ALL
from tests.minirabbit.management.test_site import site

EVENTS = Entry("events", {}, "exchanges.events", "exchanges")
JOBS = Entry("jobs", {"bindings": {"events": ["job"]}}, "queues.jobs")
MAIL = Entry("mail", {}, "queues.mail")
GUEST = "the user 'guest' in the virtual host '/'"
NOTHING = f"WARNING: no exchange or queue was declared, because {GUEST} is refused: "
LACKS = f"WARNING: {GUEST} lacks the permission to declare "


def ports_of(live):
    return {"management": live.server.sites[0].address[1]}


@pytest.mark.parametrize(
    ("change", "warning", "queues"),
    [
        (("PUT", "/queues/%2F/mail", {"durable": False}), None, ["mail", "jobs"]),
        (("PUT", "/users/guest", {"password": "new", "tags": "administrator"}), NOTHING + "Login failed", []),
        (("PUT", "/users/guest", {"password": "guest", "tags": ""}), NOTHING + "Not management user", []),
        (("DELETE", "/vhosts/%2F"), NOTHING + "There is no such virtual host", []),
        (("DELETE", "/permissions/%2F/guest"), LACKS + "exchanges.events; queues.jobs; queues.mail", []),
        (
            ("PUT", "/permissions/%2F/guest", {**ALL, "configure": "jobs|mail"}),
            LACKS + "exchanges.events; queues.jobs.bindings",
            ["jobs", "mail"],
        ),
        (("PUT", "/permissions/%2F/guest", {**ALL, "read": ""}), LACKS + "queues.jobs.bindings", ["jobs", "mail"]),
    ],
    ids=["another queue", "password", "tags", "virtual host", "no permission", "configure", "read"],
)
async def test_a_refused_login_or_permission_is_only_a_warning(change, warning, queues):
    async with site() as (live, ask, _):
        await ask(*change)
        assert await create_queues([EVENTS, JOBS, MAIL], {}, ports_of(live)) == warning
        assert [queue.name for queue in live.broker.all_queues()] == queues


@pytest.mark.parametrize(
    "entry",
    [
        Entry("jobs", {"arguments": {"x-max-length": -1}}, "here"),
        Entry("jobs", {"bindings": {"missing": ["job"]}}, "here"),
        Entry("jobs", {"bindings": {"amq.default": ["job"]}}, "here"),
        Entry("amq.jobs", {}, "here"),
        Entry("amq.events", {}, "here", "exchanges"),
    ],
    ids=["argument", "missing exchange", "default exchange", "reserved queue", "reserved exchange"],
)
async def test_a_wrong_entry_fails(entry):
    async with site() as (live, _, _):
        with pytest.raises(ChildError, match=r"^here: "):
            await create_queues([entry], {}, ports_of(live))
