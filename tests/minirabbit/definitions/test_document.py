"""Documents of definitions: reading, complaints, writing."""

import pytest

from minirabbit.definitions.document import BadDefinitions, document_of, items_of
from tests.minirabbit.definitions.rig import read


def values_of(document: object, section: str, vhost: str | None = None) -> list[dict[str, object]]:
    return [item.value for item in items_of(document, vhost) if item.section == section]


def test_what_rabbitmqctl_and_the_management_api_export_means_the_same():
    """The two documents differ in spelling, and in some entries: `rabbitmqctl` leaves out internal exchanges."""
    for section in ("users", "permissions", "policies", "queues"):
        by_ctl, by_api = (values_of(read(name), section) for name in ("rabbitmqctl", "management_api"))
        assert sorted(by_ctl, key=repr) == sorted(by_api, key=repr)


def test_lists_of_pairs_are_tables():
    document = read("rabbitmqctl")
    assert values_of(document, "global_parameters") == [{"name": "site", "value": {"name": "north"}}]
    operator_policy = values_of(document, "parameters")[0]["value"]
    assert operator_policy == {
        "apply-to": "queues",
        "definition": {"max-length": 100000},
        "pattern": ".*",
        "priority": 0,
    }


def test_sections_come_in_the_order_in_which_they_can_be_applied():
    sections = list(dict.fromkeys(item.section for item in items_of(read("management_api"))))
    assert sections == [
        "users",
        "vhosts",
        "permissions",
        "topic_permissions",
        "exchanges",
        "global_parameters",
        "policies",
        "parameters",
        "queues",
        "bindings",
    ]


def test_a_document_of_one_virtual_host_goes_into_the_one_that_is_named():
    items = items_of(read("one_virtual_host"), "new")
    assert {item.value["vhost"] for item in items} == {"new"}


def test_fields_that_are_absent_have_their_defaults():
    document = {
        "users": [{"name": "ann", "tags": "management, policymaker"}],
        "queues": [{"name": "jobs", "vhost": "/", "arguments": [], "unknown": 5}],
        "policies": [{"name": "p", "vhost": "/", "pattern": "a", "definition": {"expires": 1}, "priority": None}],
        "unknown": 5,
    }
    assert [item.value for item in items_of(document)] == [
        {
            "name": "ann",
            "password_hash": "",
            "hashing_algorithm": "",
            "password": None,
            "tags": ["management", "policymaker"],
            "limits": None,
        },
        {"name": "p", "vhost": "/", "pattern": "a", "apply-to": "all", "definition": {"expires": 1}, "priority": 0},
        {"name": "jobs", "vhost": "/", "durable": True, "auto_delete": False, "arguments": {}},
    ]


@pytest.mark.parametrize(
    ("section", "entry", "spelled", "usual"),
    [
        ("queues", {"name": "q", "vhost": "/"}, {"durable": "false", "arguments": ""}, {"durable": False}),
        ("users", {"name": "ann"}, {"password": 1234, "tags": False}, {"password": "1234", "tags": []}),
        ("users", {"name": "ann"}, {"password_hash": 1234, "tags": None}, {"password_hash": "1234", "tags": []}),
        ("vhosts", {"name": "shop"}, {"default_queue_type": False}, {}),
    ],
)
def test_the_spellings_that_a_put_accepts_are_read_as_the_usual_ones(section, entry, spelled, usual):
    assert items_of({section: [entry | spelled]}) == items_of({section: [entry | usual]})


@pytest.mark.parametrize(("version", "hashing"), [("3.5.7", "rabbit_password_hashing_md5"), ("3.6.0", ""), ("x", "")])
def test_before_3_6_passwords_were_md5(version, hashing):
    document = {"rabbit_version": version, "users": [{"name": "ann", "tags": ""}]}
    assert values_of(document, "users")[0]["hashing_algorithm"] == hashing


@pytest.mark.parametrize(
    ("document", "complaint"),
    [
        ([], "the document must be an object"),
        ({"queues": 5}, "queues must be a list"),
        ({"queues": ["a"]}, "queues[0] must be an object"),
        ({"queues": [{"vhost": "/"}]}, "queues[0] has no name"),
        (
            {"queues": [{"name": "jobs"}]},
            "queues[0] 'jobs' has no vhost; a document of one virtual host can only be imported into one",
        ),
        (
            {"queues": [{"name": "jobs", "vhost": "/", "durable": "yes"}]},
            "queues[0] 'jobs': durable must be true or false",
        ),
        ({"users": [{"name": "ann", "tags": [], "password": False}]}, "users[0] 'ann': password must be a text"),
        ({"vhosts": [{"name": "shop", "tags": 5}]}, "vhosts[0] 'shop': tags must be a list of texts"),
        ({"global_parameters": [{"name": "a"}]}, "global_parameters[0] 'a' has no value"),
        ({"users": [{"name": "ann", "tags": [5]}]}, "users[0] 'ann': tags must be a list of texts"),
        (
            {"bindings": [{"source": "a", "vhost": "/", "destination": "b", "destination_type": "topic"}]},
            'bindings[0]: destination_type must be "queue" or "exchange"',
        ),
        ({"queues": [{"name": "jobs", "vhost": "/", "arguments": 5}]}, "queues[0] 'jobs': arguments must be an object"),
        (
            {"policies": [{"name": "p", "vhost": "/", "pattern": "a", "definition": {}, "priority": "high"}]},
            "policies[0] 'p': priority must be a number",
        ),
    ],
)
def test_an_error_names_the_invalid_entry(document, complaint):
    with pytest.raises(BadDefinitions) as refused:
        items_of(document)
    assert str(refused.value) == complaint


def test_what_is_written_can_be_read_again():
    document = read("management_api")
    items = items_of(document)
    sections = {name: [item.value for item in items if item.section == name] for name in document}
    assert items_of(document_of(sections)) == items


def test_a_document_of_one_virtual_host_has_the_sections_and_fields_of_rabbitmqs():
    whole, one = read("management_api"), read("one_virtual_host")
    document = document_of(whole, "shop")
    assert {**document, "rabbit_version": "3.10.8"} == one
