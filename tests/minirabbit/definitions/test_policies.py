"""Which policy applies, and which are refused."""

import pytest

from minirabbit.definitions.policies import BadPolicy, Policies, Policy


def policies_of(*policies: Policy) -> Policies:
    all_policies = Policies()
    for policy in policies:
        all_policies.put(policy)
    return all_policies


def policy(
    name: str = "p", pattern: str = "^a", priority: float = 0, apply_to: str = "all", **definition: object
) -> Policy:
    settings = {key.replace("_", "-"): value for key, value in definition.items()} or {"max-length": 5}
    return Policy("/", name, pattern, settings, priority, apply_to)


def test_the_highest_priority_wins_and_then_the_first_name():
    low, high, other = policy("low", priority=-1), policy("high", priority=2), policy("a", priority=2, pattern="b")
    policies = policies_of(low, high, other)
    assert [policies.for_queue("/", name) for name in ("a", "ab", "b", "c")] == [high, other, other, None]
    policies.remove("/", "high")
    assert policies.for_queue("/", "a") is low


def test_a_policy_counts_in_its_virtual_host_only():
    assert policies_of(policy()).for_queue("other", "a") is None


@pytest.mark.parametrize(
    ("apply_to", "expected"),
    [
        ("all", "classic quorum exchange"),
        ("queues", "classic quorum"),
        ("classic_queues", "classic"),
        ("quorum_queues", "quorum"),
        ("streams", ""),
        ("exchanges", "exchange"),
    ],
)
def test_apply_to_chooses_the_objects(apply_to, expected):
    policies = policies_of(policy(apply_to=apply_to))
    applied = {kind: policies.for_queue("/", "a", kind) for kind in ("classic", "quorum")}
    applied["exchange"] = policies.for_exchange("/", "a")
    assert " ".join(kind for kind, found in applied.items() if found) == expected


def test_a_setting_that_a_queue_type_does_not_know_keeps_the_whole_policy_away():
    policies = policies_of(policy("limit", delivery_limit=3, max_length=5), policy("mirror", ha_mode="all", priority=1))
    found = [policies.for_queue("/", "a", kind) for kind in ("classic", "quorum")]
    assert [each.name for each in found if each] == ["mirror", "limit"]


def test_a_policy_replaces_the_one_of_its_name():
    old, new = policy(pattern="a"), policy(pattern="b")
    policies = policies_of(old, new)
    assert (policies.of("/"), policies.remove("/", "p"), policies.remove("/", "p")) == ([new], True, False)


@pytest.mark.parametrize(
    ("wrong", "text"),
    [
        ({"definition": {}}, "no policy provided"),
        ({"definition": {"max-length": -1}}, "-1 is not a valid maximum length"),
        ({"definition": {"max-length": "5"}}, '<<"5">> is not a valid maximum length'),
        ({"definition": {"max-length-bytes": True}}, "true is not a valid maximum length in bytes"),
        (
            {"definition": {"foo": 1, "max-length": 4, "bar": "x"}},
            '[{<<"bar">>,<<"x">>},{<<"foo">>,1}] are not recognised policy settings',
        ),
        ({"definition": {"overflow": {"a": 1}}}, '#{<<"a">> => 1} is not a valid overflow value'),
        ({"definition": {"expires": 0}}, "0 is not a valid queue expiry"),
        ({"definition": {"queue-mode": "x"}}, '<<"x">> is not a valid queue-mode value'),
        ({"definition": {"queue-master-locator": "x"}}, '<<"x">> invalid queue-master-locator value'),
        (
            {"definition": {"ha-params": 2}},
            "ha-mode must be specified to specify ha-params, ha-sync-mode or ha-promote-on-shutdown",
        ),
        ({"pattern": 5}, "pattern should be a binary but was 5"),
        ({"priority": "x"}, 'priority should be a number, actually was <<"x">>'),
        (
            {"apply_to": "things"},
            "apply-to 'things' unrecognised; should be one of: 'queues', 'classic_queues', 'quorum_queues', 'streams',"
            " 'exchanges', or 'all'",
        ),
    ],
)
def test_a_wrong_policy_is_refused_with_rabbitmqs_text(wrong, text):
    """Recorded from RabbitMQ 3.10.8, except for the last one, which is newer."""
    values = {"pattern": "^a", "definition": {"max-length": 5}} | wrong
    with pytest.raises(BadPolicy) as refused:
        Policies().put(Policy("/", "p", **values))
    assert str(refused.value) == text


def test_a_pattern_that_cannot_be_read_is_refused():
    with pytest.raises(BadPolicy, match=r"^pattern should be regular expression but is invalid: "):
        Policies().put(policy(pattern="("))


@pytest.mark.parametrize(
    ("definition", "kinds"),
    [
        ({"queue_leader_locator": "balanced"}, ["quorum"]),
        ({"target_group_size": 3}, ["quorum"]),
        ({"consumer_timeout": 0}, ["classic", "quorum"]),
        ({"stream_filter_size_bytes": 16}, ["classic", "quorum"]),
    ],
)
def test_the_types_of_queue_that_a_setting_is_for(definition, kinds):
    policies = policies_of(policy(**definition))
    assert [kind for kind in ("classic", "quorum") if policies.for_queue("/", "a", kind)] == kinds
