"""PLAIN, SCRAM and the login around them, without sockets.  tests/golden/stories/logins.py compares with Apache Kafka."""

from contextlib import suppress
from random import Random

import pytest

from minikafka.security import jaas
from minikafka.security.initial_users import parse_initial_users
from minikafka.security.login import Refused
from minikafka.security.plain import LoginFailed
from minikafka.security.protection import MECHANISMS
from minikafka.security.scram import SCRAMS, ScramClient, ScramServer
from minikafka.security.stores import read_store
from tests.effort import THOROUGH
from tests.minikafka.security.clients import client_login
from tests.minikafka.security.rig import (
    CLIENT_NONCE,
    CREDENTIAL,
    EXAMPLE,
    IMAGE,
    PASSWORD,
    SERVER_NONCE,
    SHA_256,
    USER,
    server_login,
)

IMAGE.apply([scram.credential_for(USER, PASSWORD, b"salt") for scram in SCRAMS.values()], 0, 0)


def converse(client, server, to_server=bytes, to_client=bytes):
    request = client.first
    while not client.done and not server.done:
        request = client.step(to_client(server.step(to_server(request))))


def test_both_sides_say_what_the_example_of_the_rfc_says():
    client = ScramClient(SHA_256, "user", "pencil", CLIENT_NONCE)
    server = ScramServer(SHA_256, {"user": CREDENTIAL}.get, SERVER_NONCE)
    assert [client.step(b""), server.step(EXAMPLE[0]), client.step(EXAMPLE[1]), server.step(EXAMPLE[2])] == EXAMPLE
    assert (server.done, client.done) == (True, False)
    client.step(EXAMPLE[3])
    assert client.done


def test_a_recorded_login_cannot_be_repeated():
    server = ScramServer(SHA_256, {"user": CREDENTIAL}.get, b"another")
    server.step(EXAMPLE[0])
    with pytest.raises(LoginFailed):
        server.step(EXAMPLE[2])


@pytest.mark.parametrize(
    "said",
    [
        [EXAMPLE[1], b"v=" + b"A" * 43 + b"="],
        [EXAMPLE[1], b""],
        [EXAMPLE[1].replace(b"4096", b"1")],
        [EXAMPLE[1].replace(b"4096", b"999999999")],
        [EXAMPLE[1].replace(b"rOpr", b"mine")],
    ],
)
def test_a_client_refuses_a_server_that_does_not_prove_itself(said):
    client = ScramClient(SHA_256, "user", "pencil", CLIENT_NONCE)
    for token in [b"", *said[:-1]]:
        client.step(token)
    with pytest.raises(LoginFailed):
        client.step(said[-1])


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_only_the_right_password_logs_in(mechanism):
    client, server = client_login(mechanism, USER, PASSWORD), server_login()
    converse(client, server)
    assert client.done and server.done
    for user, password in (USER, PASSWORD + "x"), (USER, ""), ("nobody", PASSWORD):
        with pytest.raises(Refused, match="Invalid username or password"):
            converse(client_login(mechanism, user, password), server_login())


def test_a_client_may_not_ask_for_versions_without_end():
    server, too_new = server_login(), bytes.fromhex("0000000b0012006300000001ffff00")
    with pytest.raises(Refused, match="too many requests"):
        for _ in range(100):
            server.step(too_new)


# -- the texts in settings --------------------------------------------------------------------------------------------

JAAS_FILE = r"""
/* two modules */ KafkaServer {
    a.Module required username="ann" // a comment
        password="p\"a;{s}\\s" user_bob='it is' debug=true;
    b.Module OPTIONAL;
};
internal.KafkaServer { };
"""
INITIAL_USERS = 'SCRAM-SHA-256=[name=ann,password="a,]b"], SCRAM-SHA-512=[name="bob",salt=c2FsdA==,saltedpassword=a2V5]'


def test_a_password_may_have_a_character_that_java_writes_in_two_halves():
    assert jaas.read_setting('M required password="\ud83d\ude00";').options == {"password": "\U0001f600"}


def test_a_jaas_file_has_sections_modules_and_options():
    options = {"username": "ann", "password": 'p"a;{s}\\s', "user_bob": "it is", "debug": "true"}
    assert jaas.read_file(JAAS_FILE) == {
        "KafkaServer": [("a.Module", options), ("b.Module", {})],
        "internal.KafkaServer": [],
    }


@pytest.mark.parametrize(
    "text",
    [
        "secret",
        "M secret;",
        "M required secret;",
        'M required a="secret"',
        'M required a="secret;',
        "M required;secret",
    ],
)
def test_an_error_in_jaas_shows_nothing_of_the_text(text):
    with pytest.raises(ValueError, match="invalid JAAS text") as error:
        jaas.read_setting(text)
    assert "secret" not in str(error.value)


def test_initial_users_have_a_password_or_a_salted_one():
    ann, bob = parse_initial_users(INITIAL_USERS, Random(1))
    assert ann == SHA_256.credential_for("ann", "a,]b", ann.salt)
    assert bob == SCRAMS["SCRAM-SHA-512"].credential("bob", b"key", b"salt", 4096)


@pytest.mark.parametrize(
    "inside",
    ["name=a", "password=b", "name=a,saltedpassword=a2V5", "name=a,password=b,iterations=1", "name=a,pasword=b"],
)
def test_an_incomplete_initial_user_is_refused(inside):
    with pytest.raises(ValueError):
        parse_initial_users(f"SCRAM-SHA-256=[{inside}]", Random(1))


# -- random input -----------------------------------------------------------------------------------------------------

SEEDS = range(20_000 if THOROUGH else 300)


def corrupt(random, data):
    """Return `data` with a piece of it removed, repeated or replaced."""
    start = random.randrange(len(data) + 1)
    end = start + random.choice([0, 1, 1, 4, len(data)])
    piece = random.choice(
        [b"", data[start:end] * 3, random.randbytes(end - start), bytes([random.choice(b'\0,=";-[]\\\xff')])]
    )
    return data[:start] + piece + data[end:]


@pytest.mark.heavy
def test_corrupt_frames_are_refused_and_never_let_a_wrong_password_in():
    refused = 0
    for seed in SEEDS:
        random, server = Random(seed), server_login()
        is_right = seed % 2

        def sometimes(frame, random=random):
            return frame[:4] + corrupt(random, frame[4:]) if random.random() < 0.3 else frame

        try:
            client = client_login(random.choice(MECHANISMS), USER, PASSWORD if is_right else "wrong")
            converse(client, server, sometimes, sometimes)
        except LoginFailed:
            refused += is_right
        assert is_right or not server.done, seed
    assert 0 < refused < len(SEEDS) / 2


@pytest.mark.parametrize(
    ("parse", "sample"),
    [
        (lambda data: jaas.read_file(data.decode("latin-1")), JAAS_FILE),
        (lambda data: jaas.read_setting(data.decode("latin-1")), 'M required a="b\\"" c=d;'),
        (lambda data: parse_initial_users(data.decode("latin-1"), Random(0)), INITIAL_USERS.partition(" ")[2]),
        (lambda data: read_store(data, "", "x"), "-----BEGIN PRIVATE KEY----- QUJD -----END PRIVATE KEY-----"),
        (lambda data: read_store(data, "", "x"), "0\x05\x02\x01\x030\x00"),
    ],
)
def test_a_corrupt_text_is_read_or_refused_with_a_value_error(parse, sample):
    accepted = 0
    for seed in SEEDS:
        random = Random(seed)
        with suppress(ValueError):
            parse(corrupt(random, corrupt(random, sample.encode())))
            accepted += 1
    assert accepted < len(SEEDS)
