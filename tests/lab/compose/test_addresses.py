"""Each rule by which the addresses in an application's variables are found and replaced."""

import pytest

from lab.compose.addresses import Address, rewritten

PORTS = {"cache": "7001", "sessions": "7002", "kafka": "7003"}


def changes(**variables):
    return rewritten(variables, lambda address: PORTS.get(address.host))


def addresses_in(**variables):
    found = []
    assert rewritten(variables, found.append) == {}
    return found


HOSTS = """REDIS_HOST redisHost PGHOST DB_HOSTS DB_HOSTNAME DB_HOST_NAME DB_SERVER DB_ADDR DB_ADDRESS DB_ADDRESSES
    DB_ENDPOINT DB_NODES DB_BROKER DB_URL DB_URI DB_IP DEV_HOST ConnectionStrings__Redis DB_CONNECTION_STRING"""
NO_HOSTS = """QUEUE_CONNECTION HOSTING ZIP AMQP_VHOST AMQP_V_HOST VIRTUAL_HOST ALLOWED_HOSTS SERVER_NAME BROKER_USER
    BROKER_TYPE BROKER_DRIVER URL_SCHEME BROKER_TRANSPORT"""


@pytest.mark.parametrize("name", HOSTS.split())
def test_a_bare_word_is_a_host_if_its_name_says_so(name):
    assert changes(**{name: "cache"}) == {name: "127.0.0.1"}


@pytest.mark.parametrize("name", NO_HOSTS.split())
def test_a_bare_word_under_another_name_stays(name):
    assert addresses_in(**{name: "cache"}) == []


@pytest.mark.parametrize("name", ["DB_PASS", "DB_PASSWORD", "DB_PASSWD", "DB_PWD", "db_secret", "DB_TOKEN"])
def test_a_secret_stays_even_if_it_looks_like_an_address(name):
    assert changes(**{name: "cache:6379", f"{name}_URL": "cache:6379"}) == {f"{name}_URL": "127.0.0.1:7001"}


def test_the_name_of_a_product_chooses_a_driver_unless_the_variable_names_that_product_too():
    assert changes(MESSAGE_BROKER="kafka", KAFKA_BROKER="kafka") == {"KAFKA_BROKER": "127.0.0.1"}


@pytest.mark.parametrize("name", ["REDIS_PORT", "redis_port", "REDIS_PORT_NUMBER", "REDIS_HOST_PORT"])
def test_the_variable_of_the_port_follows_its_host(name):
    variables = {"REDIS_HOST": "cache", name: "6379", "WEB_PORT": "80"}
    assert Address("REDIS_HOST", "cache", 6379) in addresses_in(**variables)
    assert changes(**variables) == {"REDIS_HOST": "127.0.0.1", name: "7001"}


@pytest.mark.parametrize("port", ["", "default", "123456"])
def test_a_port_that_is_no_number_does_not_count(port):
    assert addresses_in(DB_HOST="cache", DB_PORT=port) == [Address("DB_HOST", "cache", has_room_for_port=False)]


def test_a_port_that_two_hosts_share_stays():
    variables = {"DB_HOST": "cache", "DB_SERVER": "sessions", "DB_PORT": "6379"}
    assert changes(**variables) == {"DB_HOST": "127.0.0.1", "DB_SERVER": "127.0.0.1"}
    assert {(each.port, each.has_room_for_port) for each in addresses_in(**variables)} == {(6379, False)}


def test_the_port_of_a_list_of_hosts_stays():
    assert changes(DB_HOSTS="cache,other", DB_PORT="6379") == {"DB_HOSTS": "127.0.0.1,other"}


@pytest.mark.parametrize("other", [{"DB_SERVER": "cache"}, {"DB_URL": "redis://sessions"}, {"MQ_HOST": "kafka"}])
def test_a_port_is_not_shared_with_the_same_host_with_a_url_or_with_an_unrelated_variable(other):
    assert changes(DB_HOST="cache", DB_PORT="6379", **other)["DB_PORT"] == "7001"


FORMS = {
    "redis://cache": "redis://127.0.0.1:7001",
    "redis://cache:123@cache:6379/1": "redis://cache:123@127.0.0.1:7001/1",
    "mongodb://cache:1,other:2,sessions/shop": "mongodb://127.0.0.1:7001,other:2,127.0.0.1:7002/shop",
    "cache:6379,sessions:6379,abortConnect=false": "127.0.0.1:7001,127.0.0.1:7002,abortConnect=false",
    "Host=cache;Port=5432;Database=cache": "Host=127.0.0.1;Port=7001;Database=cache",
    "port=5432 hostname=cache": "port=7001 hostname=127.0.0.1",
    "Server=cache;Support=1": "Server=127.0.0.1;Support=1",
}


@pytest.mark.parametrize("value", FORMS)
def test_an_address_keeps_the_form_in_which_it_is_written(value):
    assert changes(ANY=value) == {"ANY": FORMS[value]}


@pytest.mark.parametrize(
    "value",
    ["library/cache:7", "key:cache:7", "cache:7.2", "cache:7-slim", "cache:123456", "vhost=cache", "Host=other"],
)
def test_a_text_that_only_resembles_one_of_our_addresses_stays(value):
    assert changes(ANY=value) == {}


def test_the_finder_learns_the_scheme_the_written_port_and_whether_there_is_room_for_one():
    assert addresses_in(A="PostgreSQL+asyncpg://db", B="db:1", C="Host=db;Port=2", D="Host=db") == [
        Address("A", "db", None, "postgresql"),
        Address("B", "db", 1),
        Address("C", "db", 2),
        Address("D", "db", has_room_for_port=False),
    ]
