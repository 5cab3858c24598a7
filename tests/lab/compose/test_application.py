"""The variables that `--as` gives a command.  Nothing is started here, so the ports are only numbers."""

import json

import pytest

SERVICES = """
  redis: {image: redis, container_name: cache}
  other: {image: redis}
  mq: {image: "rabbitmq:3"}
  db: {image: postgres, ports: ["5433:5432"]}
  mongo: {image: mongo, ports: ["27017:27017"]}
  search: {image: elasticsearch}
  shards: {image: grokzen/redis-cluster}
"""
KAFKA = """
  kafka:
    image: apache/kafka
    ports: ["9092:9092"]
    environment:
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:29092,HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
"""


@pytest.fixture
def web(translate):
    """Return a function that gives the service `web` some variables, and returns its Application."""

    def web(**variables):
        service = f"  web: {{image: shop, environment: {json.dumps(variables)}}}"
        return translate(SERVICES + KAFKA + service, as_service="web").application

    return web


@pytest.mark.parametrize(
    ("written", "changed"),
    [
        ("redis://redis:6379/1", "redis://127.0.0.1:{redis.port}/1"),
        ("redis://:p@ss@CACHE?db=2", "redis://:p@ss@127.0.0.1:{redis.port}?db=2"),
        ("redis:6379", "127.0.0.1:{redis.port}"),
        ("redis:6379,abortConnect=false", "127.0.0.1:{redis.port},abortConnect=false"),
        ("amqp://mq:5672@mq//", "amqp://mq:5672@127.0.0.1:{mq.port}//"),
        ("http://mq:15672/api", "http://127.0.0.1:{mq.management_port}/api"),
        ("redis://redis;redis://other", "redis://127.0.0.1:{redis.port};redis://127.0.0.1:{other.port}"),
        ("PLAINTEXT://kafka:29092", "PLAINTEXT://127.0.0.1:{kafka.plaintext_port}"),
        ('["shards:7000", "shards:7001"]', '["127.0.0.1:{shards-1.port}", "127.0.0.1:{shards-2.port}"]'),
        ("-Dservers=kafka:9092 -Xmx1g", "-Dservers=127.0.0.1:{kafka.port} -Xmx1g"),
        ("postgresql+psycopg://db:db@db/db", "postgresql+psycopg://db:db@127.0.0.1:5433/db"),
        ("jdbc:postgresql://db:5432/shop", "jdbc:postgresql://127.0.0.1:5433/shop"),
        ("Host=db;Port=5432;Database=db", "Host=127.0.0.1;Port=5433;Database=db"),
        ("app:pw@tcp(db:5432)/shop", "app:pw@tcp(127.0.0.1:5433)/shop"),
        ("mongodb://mongo/shop", "mongodb://127.0.0.1:27017/shop"),
        ("http://host.docker.internal:4000", "http://127.0.0.1:4000"),
    ],
)
def test_an_address_is_rewritten_and_keeps_its_form(web, written, changed):
    assert web(ANY=written).changed == {"ANY": changed}


@pytest.mark.parametrize(
    ("host", "port"),
    [("REDIS_HOST", "REDIS_PORT"), ("Cache__HostName", "Cache__Port"), ("spring.redis.host", "spring.redis.port")],
)
def test_a_host_and_its_port_in_two_variables_change_together(web, host, port):
    found = web(**{port: "6379", host: "redis", "PORT": "6379"})
    assert (found.changed, found.fixed_ports) == ({host: "127.0.0.1", port: "{redis.port}"}, [])


def test_a_host_without_a_port_needs_the_default_port(web):
    found = web(REDIS_HOST="redis", MONGO_HOST="mongo", BUS="host=mq;username=mq")
    assert found.changed == {"REDIS_HOST": "127.0.0.1", "MONGO_HOST": "127.0.0.1", "BUS": "host=127.0.0.1;username=mq"}
    assert found.fixed_ports == [("REDIS_HOST", "{redis.port}", 6379), ("BUS", "{mq.port}", 5672)]


def test_what_is_no_address_of_a_service_stays(web):
    found = web(
        QUEUE_CONNECTION="redis",
        MESSAGE_BROKER="kafka",
        BROKER_USER="mq",
        RABBITMQ_VHOST="mq",
        DB_PASSWORD="redis:6379",
        A="redis://redis.example.com:6379/redis:6379",
        B="my-redis:6379",
        D="redis://localhost:6379",
    )
    assert (found.changed, found.notes) == ({}, [])


def test_an_address_that_cannot_be_reached_is_named_without_its_secret(web):
    found = web(SEARCH="http://a:secret@search:9200", DB_HOST="db", CACHE="redis:1234", PATH="/app", HOME="/app")
    assert (found.changed, list(found.written)) == ({}, ["SEARCH", "DB_HOST", "CACHE"])
    assert found.notes == [
        "left out, as paths of the container: PATH, HOME",
        "SEARCH still names search, because search is left to Docker, and does not publish that port",
        "DB_HOST still names db, because it has no port of its own, and db publishes 5433",
        "CACHE still names redis, because redis does not listen on port 1234",
    ]


def test_the_services_own_address_and_a_second_port_are_named(web):
    found = web(SITE_URL="http://web:80/", MQ_HOST="mq", MQ_PORT="5672", MQ_MANAGEMENT_PORT="15672", PORT="15672")
    assert found.notes == [
        "SITE_URL still names web, because your command takes the place of that service",
        "MQ_MANAGEMENT_PORT still has the port that mq has inside its container",
    ]


def test_a_second_port_that_works_on_this_machine_is_not_named(web):
    assert web(KAFKA_URL="kafka:29092", KAFKA_PORT="9092", REDIS_HOST="redis", REDIS_CACHE_PORT="6379").notes == []


def test_a_host_in_json_is_named(web):
    (note,) = web(NODES='[{"name": "redis", "port": 6379}]').notes
    assert note.startswith("NODES may name redis as a host")


def test_a_missing_env_file_is_named_and_a_required_variable_is_an_error(translate, refusal):
    notes = translate(SERVICES + "  web: {image: shop, env_file: gone.env}", as_service="web").notes
    assert "gone.env does not exist" in notes[-1]
    assert "NO_KEY is required" in refusal(SERVICES + "  web: {environment: ['A=${NO_KEY?}']}", as_service="web")
    assert "--as web: no such service" in refusal(SERVICES, as_service="web")
