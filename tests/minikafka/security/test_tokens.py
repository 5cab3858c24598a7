"""Each term of the checks of PLAIN and SCRAM, and what one login may leave to the next."""

from base64 import b64encode

import pytest

from minikafka.controller.image import MetadataImage
from minikafka.records.metadata import RemoveUserScramCredentialRecord
from minikafka.security.plain import LoginFailed, PlainClient, PlainServer
from minikafka.security.protection import Protection
from minikafka.security.scram import SCRAMS, ScramClient, ScramServer, xor
from tests.minikafka.security.rig import CLIENT_NONCE, CREDENTIAL, EXAMPLE, SERVER_NONCE, SHA_256

WRONG = "Invalid username or password"
MALFORMED = "Invalid SCRAM message"


def refusal(side, *tokens):
    """Give these tokens to one side of a mechanism.  Return why it refuses one, or None."""
    try:
        for token in tokens:
            side.step(token)
    except LoginFailed as error:
        assert not side.done
        return str(error)
    return None


# -- PLAIN ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("token", "reason"),
    [
        (b"\0ann\0secret", None),
        (b"ann\0ann\0secret", None),
        (b"bob\0ann\0secret", "Client requested an authorization id that is different from username"),
        (b"\0ann\0other", WRONG),
        (b"\0eve\0secret", WRONG),
        (b"\0\xff\0secret", WRONG),
        (b"\0\0of nobody", WRONG),
        (b"\0open\0", WRONG),
        (b"ann\0secret", "Invalid SASL/PLAIN response: expected 3 tokens"),
        (b"\0ann\0secret\0", "Invalid SASL/PLAIN response: expected 3 tokens"),
    ],
)
def test_plain_refuses_an_empty_name_or_password_even_if_the_settings_have_it(token, reason):
    server = PlainServer({"ann": "secret", "bob": "other", "": "of nobody", "open": ""})
    assert (refusal(server, token), server.done) == (reason, reason is None)


def test_a_plain_client_is_done_only_when_the_server_has_answered_its_password():
    client = PlainClient("ann", "secret")
    assert [client.done, client.step(b""), client.done] == [False, b"\0ann\0secret", False]
    assert [client.step(b""), client.done] == [b"", True]


# -- SCRAM ------------------------------------------------------------------------------------------------------------


def scram_server():
    return ScramServer(SHA_256, {"user": CREDENTIAL}.get, SERVER_NONCE)


@pytest.mark.parametrize(
    ("token", "reason"),
    [
        (b"n,a=user,n=user,r=abc", None),
        (b"n,,n=user,r=abc,tokenauth=false", None),
        (b"n,,n=user,r=".ljust(8192, b"a"), None),
        (b"n,,n=user,r=".ljust(8193, b"a"), MALFORMED),
        (b"n,,n=other,r=abc", WRONG),
        (b"n,a=other,n=user,r=abc", WRONG),
        (b"n,,n=user,r=abc,tokenauth=TRUE", WRONG),
        (b"p=tls-unique,,n=user,r=abc", MALFORMED),
        (b"n,,n=user,r=", MALFORMED),
    ],
    ids=lambda value: str(value)[:40],
)
def test_which_first_messages_a_scram_server_takes(token, reason):
    assert refusal(scram_server(), token) == reason


@pytest.mark.parametrize(
    ("nonce", "password", "reason"),
    [
        (CLIENT_NONCE + SERVER_NONCE, "pencil", None),
        (CLIENT_NONCE + SERVER_NONCE, "pen", WRONG),
        (CLIENT_NONCE, "pencil", WRONG),
        (
            2 * CLIENT_NONCE + SERVER_NONCE,
            "pencil",
            "The client repeats its nonce, as librdkafka does before 2.6.1: upgrade it, or use PLAIN",
        ),
        (CLIENT_NONCE + SERVER_NONCE + b"x", "pencil", WRONG),
    ],
)
def test_a_proof_counts_only_with_the_right_password_and_the_servers_nonce(nonce, password, reason):
    """RFC 5802 §5.1.  Each proof is computed over the nonce that is sent, so only the comparison can refuse it."""
    last = b"c=biws,r=" + nonce
    key = SHA_256.sign(SHA_256.salted(password, CREDENTIAL.salt, 4096), b"Client Key")
    proof = xor(key, SHA_256.sign(SHA_256.digest(key), b",".join([EXAMPLE[0][3:], EXAMPLE[1], last])))
    assert refusal(scram_server(), EXAMPLE[0], last + b",p=" + b64encode(proof)) == reason


@pytest.mark.parametrize(("iterations", "is_taken"), [(4095, False), (4096, True), (16384, True), (16385, False)])
def test_a_client_takes_from_4096_to_16384_iterations(iterations, is_taken):
    client = ScramClient(SHA_256, "user", "pencil", CLIENT_NONCE)
    assert (refusal(client, b"", EXAMPLE[1].replace(b"4096", b"%d" % iterations)) is None) == is_taken


# -- one login after another ------------------------------------------------------------------------------------------


class Listener:
    """One protection and one image, which live through several logins."""

    def __init__(self):
        self.image, self.protection = MetadataImage(), Protection(mechanisms=tuple(SCRAMS))
        self.sides = self.protection.sides(lambda: self.image)

    def apply(self, record):
        self.image = self.image.copy()
        self.image.apply([record], self.image.offset + 1, 1)

    def accepted(self, mechanism="SCRAM-SHA-256"):
        """Return the passwords with which ann can log in now."""
        found = []
        for password in "old", "new":
            client, server = ScramClient(SCRAMS[mechanism], "ann", password, b"abc"), self.sides[mechanism]()
            try:
                server.step(client.step(server.step(client.step(b""))))
            except LoginFailed:
                continue
            found.append(password)
        return found


def test_each_login_counts_only_the_password_that_its_user_has_by_then():
    listener = Listener()
    history = [listener.accepted()]
    for record in (
        SHA_256.credential_for("ann", "old", b"salt"),
        SHA_256.credential_for("ann", "new", b"salt"),
        RemoveUserScramCredentialRecord(name="ann", mechanism=1),
        SHA_256.credential_for("ann", "old", b"other salt"),
    ):
        listener.apply(record)
        history.append(listener.accepted())
    assert history == [[], ["old"], ["new"], [], ["old"]]


def test_a_listeners_own_credential_replaces_that_of_the_metadata_for_its_mechanism_only():
    listener = Listener()
    for scram in SCRAMS.values():
        listener.apply(scram.credential_for("ann", "old", b"salt"))
    listener.protection.credentials["ann", 1] = SHA_256.credential_for("ann", "new", b"salt")
    assert [listener.accepted(mechanism) for mechanism in SCRAMS] == [["new"], ["old"]]


def test_the_proof_of_one_login_counts_neither_in_an_earlier_nor_in_a_later_one():
    listener, client = Listener(), ScramClient(SHA_256, "ann", "old", b"abc")
    listener.apply(SHA_256.credential_for("ann", "old", b"salt"))
    begin, first = listener.sides["SCRAM-SHA-256"], client.step(b"")
    earlier, own = begin(), begin()
    earlier.step(first)
    proof = client.step(own.step(first))
    assert [refusal(own, proof), refusal(earlier, proof), refusal(begin(), first, proof)] == [None, WRONG, WRONG]
