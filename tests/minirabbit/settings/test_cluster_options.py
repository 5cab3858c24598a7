"""The settings of a cluster: the three ways to give them, and what refuses the start."""

import pytest

from minirabbit.settings.cluster_options import member_names
from minirabbit.settings.options import OPTIONS, backlog_limit
from serving.config import SettingError
from serving.readers import read_arguments
from tests.minirabbit.settings.rig import load

THREE = "c=localhost:3,a=127.0.0.1:1,b=[::1]:2"
MEMBER = f"cluster = {THREE}\nnode-name = a\n"


def test_a_file_the_environment_and_flags_say_the_same():
    words = ["--cluster", THREE, "--node-name", "a", "--cluster-pause-after", "1900"]
    for settings in (
        load(MEMBER + "cluster_pause_after = 1900"),
        load(MINI_RABBIT_CLUSTER=THREE, MINI_RABBIT_NODE_NAME="a", MINI_RABBIT_CLUSTER_PAUSE_AFTER="1900"),
        OPTIONS.load(read_arguments(words).given),
    ):
        assert settings.cluster == {"a": ("127.0.0.1", 1), "b": ("::1", 2), "c": ("localhost", 3)}
        assert member_names(settings) == {1: "a", 2: "b", 3: "c"}
        assert (settings.cluster_pause_after, settings.max_message_size) == (1900, 16 * 2**20)


def test_rabbitmqs_own_way_to_form_a_cluster_leaves_a_single_node():
    settings = load("cluster_formation.classic_config.nodes.1 = rabbit@a")
    assert (settings.cluster, settings.max_message_size) == ({}, 128 * 2**20)
    assert settings.without_effect == ["cluster_formation.classic_config.nodes.1"]


@pytest.mark.parametrize(
    ("text", "memory", "limit"),
    [
        ("", 8_000_000_000, 256_000_000),
        ("", 400_000_000, 50_000_000),
        ("total_memory_available_override_value = 80000000", 8_000_000_000, 10_000_000),
        ("cluster_backlog_limit = 256000000", 400_000_000, 256_000_000),
    ],
)
def test_a_backlog_limit_that_is_not_set_fits_the_memory(text, memory, limit):
    assert backlog_limit(load(MEMBER + text), memory) == limit


@pytest.mark.parametrize(
    "protection",
    ["cluster_secret = s", "cluster_certfile = a.pem\ncluster_keyfile = a.key\ncluster_cacertfile = ca.pem"],
)
def test_a_secret_or_certificates_allow_a_password(protection):
    assert load(f"{MEMBER}default_pass = hush\n{protection}").default_pass == "hush"


def test_a_secret_allows_addresses_beyond_loopback():
    assert len(load(MEMBER + "cluster = a=x:1,b=y:1,c=z:1,d=10.0.0.4:1,e=0.0.0.0:1\ncluster_secret = s").cluster) == 5


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("cluster = a=localhost:1,b=localhost:2", "3 or 5 members, not 2"),
        (f"cluster = {THREE},d=localhost:4", "3 or 5 members, not 4"),
        (f"cluster = {THREE},a=localhost:4", "two members have the name a"),
        (f"cluster = {THREE},d=localhost:3", "two members have the address localhost:3"),
        ("cluster = a,b,c", "expected name=host:port"),
        ("cluster = a=1,b=2,c=3", "expected name=host:port"),
        ("cluster = a=localhost:0", "a host and a fixed port"),
        (f"cluster = {THREE}", "rabbit@localhost is not a member: choose from c, a, b"),
        (MEMBER + "dir = ''", "needs a folder"),
        (MEMBER + "cluster = a=0.0.0.0:1,b=localhost:2,c=localhost:3", "a is beyond loopback"),
        (MEMBER + "cluster = a=localhost:1,b=127.example:2,c=localhost:3", "b is beyond loopback"),
        (MEMBER + "cluster_certfile = a.pem\ncluster_keyfile = a.key", "'cluster_cacertfile': TLS between members"),
        (MEMBER + "default_pass = hush", "has a password, but .* the same cluster_secret"),
        (MEMBER + "max_message_size = 16777217", "at most 16777216 bytes"),
        (MEMBER + "cluster_backlog_limit = 1GB", "at most 512MiB"),
        (MEMBER + "cluster_backlog_limit = 0", "above 0"),
        ("cluster_secret = hush", "a single node has no links to protect"),
        ("cluster_cacertfile = ca.pem", "a single node has no links to protect"),
    ],
)
def test_a_cluster_that_cannot_work_or_is_not_protected_is_refused(text, reason):
    with pytest.raises(SettingError, match=reason) as raised:
        load(text)
    assert "hush" not in str(raised.value)
