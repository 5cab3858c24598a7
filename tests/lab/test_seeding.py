"""The topics and queues of a mini.toml, if the file or the broker has changed since the first start."""

import re
from pathlib import Path

import pytest

from lab.project.seeding import Entry, create_queues
from lab.project.topic_changes import is_safe
from tests.minirabbit.management.rig import site
from tests.minirabbit.management.story import ALL
from tests.waiting import until
from tooling.processes.child import ChildError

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
    ids=["password", "tags", "virtual host", "no permission", "configure", "read"],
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


async def test_an_edited_queue_or_exchange_is_kept_and_each_difference_is_named():
    async with site() as (live, _, _):
        for _ in range(2):
            assert await create_queues([EVENTS, JOBS, MAIL], {}, ports_of(live)) is None
        edited = [
            EVENTS._replace(keys={"type": "topic"}),
            JOBS._replace(keys={"bindings": {"events": ["task"]}}),
            MAIL._replace(keys={"arguments": {"x-message-ttl": 5000}}),
        ]
        exchange, binding, queue = (await create_queues(edited, {}, ports_of(live))).splitlines()
    assert "exchanges.events is not applied: inequivalent arg 'type'" in exchange
    assert "jobs stays bound to events with the key 'job'" in binding
    assert "'x-message-ttl'" in queue and "rabbit delete-queue mail --address rabbit`" in queue


@pytest.mark.parametrize(
    ("key", "had", "wanted", "is_applied"),
    [
        ("retention.ms", "9000", "10000", True),
        ("retention.ms", "10000", "9000", False),
        ("retention.bytes", "9000", "-1", True),
        ("retention.bytes", "-1", "9000", False),
        ("retention.ms", "9000", "long", False),
        ("cleanup.policy", "delete", "compact", False),
        ("compression.type", "producer", "gzip", True),
    ],
)
def test_a_setting_of_a_topic_is_applied_only_if_it_is_known_to_lose_nothing(key, had, wanted, is_applied):
    assert is_safe(key, had, wanted) == is_applied


@pytest.mark.processes
def test_an_edited_topic_grows_and_the_named_commands_make_the_other_changes(mini):
    def start(entry):
        mini("down")
        Path("mini.toml").write_text(f"[kafka]\nport = 0\ntopics.orders = {{ {entry} }}")
        started = mini.run("up -d")
        assert started.exit_code == 0, started.output
        return [line for line in started.stderr.splitlines() if "topic orders" in line]

    def has(*texts):
        described = mini("kafka topics describe orders")
        return all(text in described for text in texts)

    start("partitions = 1, replicas = 1, settings = { retention.ms = 9000000, segment.ms = 9000000 }")
    settings = 'settings = { retention.ms = -1, cleanup.policy = ["compact", "delete"] }'
    said = start(f"partitions = 3, replicas = 2, {settings}")
    assert ["WARNING" in line for line in said] == [False, False, False, True, True], said
    until(lambda: has("PartitionCount: 3", "ReplicationFactor: 2", "retention.ms=-1", "segment.ms=9000000"))
    assert not has("compact")
    for command in re.findall(r"`\S*mini (.*?)`", "\n".join(said)):
        mini(command)

    fewer_partitions, fewer_replicas = start(f"partitions = 2, replicas = 1, {settings}")
    assert "keeps 3 partitions" in fewer_partitions and "keeps 2 replicas" in fewer_replicas
    assert has("PartitionCount: 3", "ReplicationFactor: 2")
