"""A setting that says whom to trust replaces the default.  It does not add to it.

A peer whom nobody trusts is refused either way, and so proves little.  The peers here are those that the default
accepts: one with a certificate of the machine's authority, and the built-in users `default` and `guest`.
"""

import asyncio
import hashlib
import json
import ssl
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import NoEncryption, load_pem_private_key, pkcs12

from chaos.rabbit import wire as amqp
from chaos.redis import wire as resp
from lb.config.reading import read_configuration
from lb.machine import files_in
from minirabbit.settings import listening as rabbit_listening
from minirabbit.settings.options import OPTIONS as RABBIT_OPTIONS
from minirabbit.settings.security_options import TLS_GROUPS
from miniredis.settings import listening as redis_listening
from miniredis.settings.options import OPTIONS as REDIS_OPTIONS
from ratelimit.stores.redis_link import RedisAddress, RedisLink, StoreUnavailable
from serving.readers import read_arguments
from simulation.world import World
from tests.certificates import handshake, make_certificate, with_its_key
from tests.contracts.cases import Exempt
from tests.contracts.each_server import each_server
from tests.contracts.servers import redis
from tests.contracts.servers.rabbit import subjects as rabbit
from tests.contracts.servers.rabbit.cluster import ThreeNodes
from tests.contracts.subject import play
from tests.minikafka.security import rig as kafka
from tests.minirabbit.cluster.rig import Member

# -- certificates -----------------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    folder = tmp_path_factory.mktemp("trust")
    chosen, default = (make_certificate(folder, name) for name in ("chosen", "default"))
    own, friend, outsider = (
        with_its_key(*make_certificate(folder, name, issuer))
        for name, issuer in (("own", chosen), ("friend", chosen), ("outsider", default))
    )
    return SimpleNamespace(own=own, chosen=chosen[0], default=default[0], friend=friend, outsider=outsider)


@pytest.fixture
def files(made, monkeypatch, tmp_path):
    """The paths of two authorities, and of three certificates with their keys.

    chosen     the authority that the setting names.  It has signed `own`, which our server shows, and `friend`
    default    the only authority that the machine trusts.  It has signed `outsider`
    """
    monkeypatch.setenv("SSL_CERT_FILE", made.default)
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))
    return made


def hashed_folder(authority):
    """Return a folder in which OpenSSL finds `authority` by the hash of its name."""
    pem, folder = Path(authority).read_bytes(), Path(authority).with_suffix(".hashed")
    name = x509.load_pem_x509_certificate(pem).subject.public_bytes()[2:]  # without the header of the sequence
    folder.mkdir(exist_ok=True)
    (folder / f"{hashlib.sha1(name).digest()[3::-1].hex()}.0").write_bytes(pem)
    return folder


def loaded(options, settings):
    words = [word for name, value in settings.items() for word in (f"--{name}", str(value))]
    return options.load(read_arguments(words).given)


def of_redis(files, more):
    return loaded(REDIS_OPTIONS, {"tls-cert-file": files.own, "tls-key-file": files.own, **more})


def redis_port(files, trust):
    return redis_listening.endpoints_of(of_redis(files, {"port": 0, "tls-port": 1, **trust}))[0].tls


def redis_replica(files, trust):
    return redis_listening.outgoing_options(of_redis(files, {"tls-replication": "yes", **trust}))["ssl"]


def rabbit_port(files, group):
    settings = {"certfile": files.own, "keyfile": files.own, "cacertfile": files.chosen, "verify": "verify_peer"}
    return rabbit_listening.tls_of(
        loaded(RABBIT_OPTIONS, {f"{group}.{name}": value for name, value in settings.items()}), group
    )


def rabbit_link(files):
    settings = {"cluster_certfile": files.own, "cluster_keyfile": files.own, "cluster_cacertfile": files.chosen}
    members = {"node-name": "a", "cluster": "a=127.0.0.1:1,b=127.0.0.1:2,c=127.0.0.1:3"}
    return rabbit_listening.cluster_tls(loaded(RABBIT_OPTIONS, members | settings))


def of_lb(files, listener="", pool=""):
    content = f'[[listeners]]\nlisten = 1\npool = "web"\n{listener}\n[pools.web]\nbackends = [2]\n{pool}'
    return read_configuration(content, files_in(files.own.parent))


def lb_port(files):
    return of_lb(files, 'tls.certificate = "own.pem"\nclient_authorities = "chosen.pem"').listeners[0].tls_contexts[0]


def lb_pool(files, trust):
    return of_lb(files, pool=f'tls = {{ server_name = "localhost"{trust} }}').pools["web"].tls.context


def kafka_node(files, trust):
    own = {"ssl.keystore.location": str(files.own), "ssl.client.auth": "required", "ssl.truststore.location": None}
    return kafka.security(own | trust, "SSL")


def kafka_store(files):
    return {"ssl.truststore.location": files.chosen}


def kafka_text(files):
    return {"ssl.truststore.certificates": kafka.on_one_line(files.chosen)}


def kafka_listeners_store(files):
    """Here the default is also the trust store of all other listeners."""
    return {"ssl.truststore.location": files.default, "listener.name.ssl.ssl.truststore.location": files.chosen}


KAFKA_TRUST = {"a trust store": kafka_store, "inline certificates": kafka_text, "its own store": kafka_listeners_store}

CONTEXTS = {
    "redis": {
        "a port with a file": lambda files: redis_port(files, {"tls-ca-cert-file": files.chosen}),
        "a port with a folder": lambda files: redis_port(files, {"tls-ca-cert-dir": hashed_folder(files.chosen)}),
        "a replica with a file": lambda files: redis_replica(files, {"tls-ca-cert-file": files.chosen}),
        "a replica with a folder": lambda files: redis_replica(files, {"tls-ca-cert-dir": hashed_folder(files.chosen)}),
    },
    "rabbit": {
        **{group: lambda files, group=group: rabbit_port(files, group) for group in TLS_GROUPS},
        "a member that accepts": lambda files: rabbit_link(files)[0],
        "a member that dials": lambda files: rabbit_link(files)[1],
    },
    "kafka": {
        **{
            f"a listener with {name}": lambda files, trust=trust: kafka_node(files, trust(files)).protections["SSL"].tls
            for name, trust in KAFKA_TRUST.items()
        },
        **{
            f"a broker that dials with {name}": lambda files, trust=trust: (
                kafka_node(files, trust(files)).to_brokers.tls
            )
            for name, trust in KAFKA_TRUST.items()
        },
        "a controller that accepts": lambda files: kafka_node(files, kafka_store(files)).protections["CONTROLLER"].tls,
        "a node that dials a controller": lambda files: kafka_node(files, kafka_store(files)).to_controllers.tls,
        "a tool": lambda files: kafka.client(kafka_store(files)),
    },
    "lb": {"a listener": lb_port, "a pool": lambda files: lb_pool(files, ', authorities = "chosen.pem"')},
    "ratelimit": {"the link to Redis": lambda files: RedisAddress.parse(f"rediss://h?ca={files.chosen}").context()},
    "kv": Exempt("No port has TLS or a password."),
}
"""For each server, the functions that build its TLS contexts from settings that name the chosen authority."""

WITHOUT_THE_SETTING = {
    "kafka: a listener": lambda files: kafka_node(files, {}).protections["SSL"].tls,
    "kafka: a broker that dials": lambda files: kafka_node(files, {}).to_brokers.tls,
    "lb: a pool": lambda files: lb_pool(files, ""),
    "ratelimit: the link to Redis": lambda files: RedisAddress.parse("rediss://h").context(),
}
"""The contexts that use the machine's authorities if no setting names others."""

WITH_THE_SETTING = {
    f"{server}: {name}": build
    for server, cases in CONTEXTS.items()
    if not isinstance(cases, Exempt)
    for name, build in cases.items()
}


def trusted_by(context, files):
    """Return which of the two peers `context` accepts.  The peers themselves accept anybody."""
    is_accepting, trusted = context.protocol == ssl.PROTOCOL_TLS_SERVER, []
    for name in "friend", "outsider":
        peer = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT if is_accepting else ssl.PROTOCOL_TLS_SERVER)
        peer.check_hostname, peer.verify_mode = False, ssl.CERT_NONE
        peer.load_cert_chain(getattr(files, name))
        try:
            handshake(context, peer) if is_accepting else handshake(peer, context)
        except ssl.SSLCertVerificationError:
            continue
        trusted.append(name)
    return trusted


@each_server
def test_a_server_has_contexts_here_or_a_reason_why_not(row):
    assert CONTEXTS.get(row.name)


@pytest.mark.heavy
@pytest.mark.parametrize("build", WITH_THE_SETTING.values(), ids=WITH_THE_SETTING)
def test_an_authority_that_a_setting_names_replaces_those_of_the_machine(files, build):
    assert trusted_by(build(files), files) == ["friend"]


@pytest.mark.parametrize("build", WITHOUT_THE_SETTING.values(), ids=WITHOUT_THE_SETTING)
def test_without_such_a_setting_only_the_authorities_of_the_machine_count(files, build):
    assert trusted_by(build(files), files) == ["outsider"]


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("beside_the_key", "trusted"),
    [
        ([("chosen", None)], []),
        ([("chosen", b"root")], []),
        ([("chosen", b"CN=chosen"), ("default", b"CN=default")], []),
        ([("chosen", b"alias"), ("chosen", b"CN=chosen")], ["friend"]),
        ([("chosen", b"CN=chosen"), ("default", b"alias")], ["outsider"]),
    ],
    ids=["a chain", "a named chain", "another key's chain", "its authority is imported", "another one is imported"],
)
def test_a_kafka_key_store_as_trust_store_trusts_its_entries_but_not_their_chains(
    files, tmp_path, beside_the_key, trusted
):
    """The stores are laid out as openssl and keytool write them, and Apache Kafka trusts the same certificates."""

    def certificate(name):
        return x509.load_pem_x509_certificate(Path(getattr(files, name)).read_bytes())

    key, store = load_pem_private_key(files.own.read_bytes(), None), tmp_path / "both.p12"
    others = [pkcs12.PKCS12Certificate(certificate(name), alias) for name, alias in beside_the_key]
    store.write_bytes(pkcs12.serialize_key_and_certificates(b"own", key, certificate("own"), others, NoEncryption()))
    node = kafka_node(files, {"ssl.keystore.location": str(store), "ssl.truststore.location": str(store)})
    accepting, dialling = node.protections["SSL"].tls, node.to_brokers.tls
    assert trusted_by(accepting, files) == trusted_by(dialling, files) == trusted
    assert handshake(accepting, dialling).getpeercert()["subject"] == ((("commonName", "own"),),)


# -- users ------------------------------------------------------------------------------------------------------------

ANN = "--user ann on >secret ~* &* +@all"


def redis_with(*options):
    """Return the subject that has a server with each of these options: n1, n2 and so on."""

    class Servers(redis.WithLog):
        hosts = tuple(f"n{number + 1}" for number in range(len(options)))

        def options_of(self, name):
            return options[self.hosts.index(name)]

    return Servers


async def redis_replies(host, *commands):
    """Return the replies on one new connection.  An error is given by its first word."""
    client = resp.Client(await asyncio.open_connection(host, redis.PORT))
    replies = await client.pipeline(tuple(command.encode().split()) for command in commands)
    await client.close()
    return [reply.code if isinstance(reply, resp.ReplyError) else reply for reply in replies]


@pytest.mark.parametrize(
    ("options", "login", "replies"),
    [
        (ANN, "ann secret", [0, b"OK", b"OK", 0]),
        ("--requirepass secret", "secret", ["NOAUTH", "WRONGPASS", b"OK", 0]),
        ("--user default on >secret +@all", "secret", ["NOAUTH", "WRONGPASS", b"OK", 0]),
        (f"--user default off {ANN}", "ann secret", ["NOAUTH", "WRONGPASS", b"OK", 0]),
    ],
)
def test_redis_lets_anybody_in_as_default_unless_a_setting_defines_that_user(options, login, replies):
    async def scenario(subject):
        await subject.start()
        return await redis_replies("n1", "DBSIZE", "AUTH default any", f"AUTH {login}", "DBSIZE")

    assert play(redis_with(options), scenario) == replies


@pytest.mark.parametrize(
    ("login", "keys"),
    [("", 1), ("--masteruser ann --masterauth secret", 1), ("--masteruser ann --masterauth wrong", 0)],
)
def test_a_redis_replica_whose_login_is_refused_does_not_go_on_as_default(login, keys):
    async def scenario(subject):
        await subject.start()
        await redis_replies("n1", "SET a 1")
        await asyncio.sleep(5)
        return await redis_replies("n2", "DBSIZE")

    assert play(redis_with(ANN, f"--replicaof n1 {redis.PORT} {login}"), scenario) == [keys]


@pytest.mark.parametrize(("login", "user"), [("", b"default"), ("ann:secret@", b"ann"), ("ann:wrong@", None)])
def test_a_ratelimit_link_whose_login_is_refused_does_not_go_on_as_default(login, user):
    async def scenario(subject):
        await subject.start()
        link = RedisLink(f"redis://{login}n1:{redis.PORT}", timeout_ms=1000)
        try:
            return await link.call("ACL", "WHOAMI")
        except StoreUnavailable:
            return None
        finally:
            await link.close()

    assert play(redis_with(ANN), scenario) == user


DEFINITIONS = {
    "vhosts": [{"name": "/"}],
    "users": [{"name": "ann", "password": "secret", "tags": []}],
    "permissions": [{"user": "ann", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
}


@pytest.mark.heavy
@pytest.mark.parametrize("kind", [rabbit.Rabbit, ThreeNodes], ids=["one node", "a cluster"])
@pytest.mark.parametrize(
    ("setting", "login"),
    [
        ("", "guest:guest"),
        ("--default_pass secret", "guest:secret"),
        ("--default_user ann --default_pass secret", "ann:secret"),
        ("--load_definitions users.json", "ann:secret"),
    ],
)
def test_rabbit_has_guest_with_the_password_guest_unless_a_setting_names_a_user(kind, setting, login):
    class Configured(kind):
        options = f"{kind.options} {setting}"

        def build(self, host, request_stop):
            with closing(host.disk.open("users.json", "a")) as file:
                file.append(json.dumps(DEFINITIONS).encode())
            return super().build(host, request_stop)

    async def logs_in(host, login):
        try:
            client = await amqp.Client.connected(lambda: asyncio.open_connection(host, rabbit.PORT), *login.split(":"))
        except EOFError:  # this client does not ask to be told why
            return False
        await client.hang_up()
        return True

    async def scenario(subject):
        await subject.start()
        logins = "guest:guest", "guest:secret", "ann:guest", "ann:secret"
        return [each for host in subject.hosts for each in logins if await logs_in(host, each)]

    assert play(Configured, scenario) == [login] * len(kind.hosts)


@pytest.mark.parametrize(
    ("secrets", "are_linked"), [(("", ""), True), (("s", "s"), True), (("s", ""), False), (("", "s"), False)]
)
def test_a_rabbit_member_with_a_secret_refuses_one_without_even_on_the_loopback(secrets, are_linked):
    """The member a dials, and b accepts."""

    async def scenario(world):
        cluster = "cluster = a=127.0.0.1:1,b=127.0.0.1:2,c=127.0.0.1:3\n"
        members = [
            Member(name, cluster + (secret and f"cluster_secret = {secret}"))
            for name, secret in zip("ab", secrets, strict=True)
        ]
        for member in members:
            await member.links.start()
        await asyncio.sleep(5)
        return [bool(member.events) for member in members]

    assert World(1).run(scenario) == [are_linked] * 2


def test_the_kafka_users_of_a_listener_replace_those_of_the_jaas_file(tmp_path):
    module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    (tmp_path / "jaas").write_text(f"KafkaServer {{ {module} username=all password=a user_all=a; }};")
    node = kafka.security(
        {
            "java.security.auth.login.config": str(tmp_path / "jaas"),
            "listener.name.controller.plain.sasl.jaas.config": None,
            "listener.name.sasl_plaintext.plain.sasl.jaas.config": f"{module} username=own password=b user_own=b;",
        },
        "SASL_PLAINTEXT",
    )
    assert [each.passwords for each in node.protections.values()] == [{"own": "b"}, {"all": "a"}]
    assert [each.login().side.step(b"") for each in (node.to_brokers, node.to_controllers)] == [
        b"\0own\0b",
        b"\0all\0a",
    ]
