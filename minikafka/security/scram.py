"""SCRAM: client and server prove to each other that they know a password, and neither sends it.

    client   n,,n=ann,r=NONCE                ──>
                                             <──   r=NONCE+MORE,s=SALT,i=4096
    client   c=biws,r=NONCE+MORE,p=PROOF     ──>
                                             <──   v=SIGNATURE

    salted       = PBKDF2(password, salt, iterations)        slow on purpose; only the client computes it
    client key   = HMAC(salted, "Client Key")
    stored key   = HASH(client key)                          the server keeps the stored key and the server key
    server key   = HMAC(salted, "Server Key")
    PROOF        = client key XOR HMAC(stored key, messages)
    SIGNATURE    = HMAC(server key, messages)

The server undoes the XOR, and checks that the result has the stored key as its hash.  So what the server keeps is not
enough to log in.  `messages` is the exchange up to the proof.  It contains a *nonce*, a fresh random text, from each side,
so a recorded login cannot be repeated.

Like Kafka, this has no channel binding, and takes a password as UTF-8 without normalizing it.

Source: RFC 5802 §3 and §7, RFC 7677; KIP-84; Kafka `ScramSaslServer`.  Next: login.py puts the tokens into requests.
"""

import hashlib
import hmac
import re
from base64 import b64decode, b64encode
from collections.abc import Callable
from typing import NamedTuple

from minikafka.records.metadata import UserScramCredentialRecord
from minikafka.security.plain import WRONG_LOGIN, LoginFailed

Credential = UserScramCredentialRecord

ITERATIONS = range(4096, 16384 + 1)
TOKEN_BYTES_MAX = 8192

NAME = rb"(?:[^\0=,]|=2C|=3D)+"  # a comma and an equals sign are escaped
NONCE = rb"[!-+\--~]++"  # printable, and no comma
BASE64 = rb"(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{3}=|[A-Za-z0-9+/]{2}==)?"
EXTENSIONS = rb"(?:,(?!p=)[A-Za-z]++=[^\0,]++)*"  # further fields such as ",tokenauth=true", but not the proof

# The first three messages of the picture above.  The comments name the groups.
# The user to act for; the part of the message that is signed; and within that the user and the client's nonce.
CLIENT_FIRST = re.compile(rb"n,(?:a=(%s))?,(n=(%s),r=(%s)%s)" % (NAME, NAME, NONCE, EXTENSIONS))
# The joint nonce, the salt, and the iterations.
SERVER_FIRST = re.compile(rb"r=(%s),s=(%s),i=([0-9]{1,9})%s" % (NONCE, BASE64, EXTENSIONS))
# The part that is signed; within that the joint nonce; and the proof.
CLIENT_FINAL = re.compile(rb"(c=%s,r=(%s)%s),p=(%s)" % (BASE64, NONCE, EXTENSIONS, BASE64))


class Scram(NamedTuple):
    """One variant of SCRAM: its number in Kafka's requests and records, and its hash function."""

    number: int
    hash: str

    def salted(self, password: str, salt: bytes, iterations: int) -> bytes:
        return hashlib.pbkdf2_hmac(self.hash, password.encode(), salt, iterations)

    def sign(self, key: bytes, message: bytes) -> bytes:
        return hmac.digest(key, message, self.hash)

    def digest(self, data: bytes) -> bytes:
        return hashlib.new(self.hash, data).digest()

    def credential(self, user: str, salted: bytes, salt: bytes, iterations: int) -> Credential:
        """Return what a server keeps of a salted password."""
        return Credential(
            name=user,
            mechanism=self.number,
            salt=salt,
            stored_key=self.digest(self.sign(salted, b"Client Key")),
            server_key=self.sign(salted, b"Server Key"),
            iterations=iterations,
        )

    def credential_for(self, user: str, password: str, salt: bytes, iterations: int = ITERATIONS.start) -> Credential:
        """Return what a server keeps of a password."""
        return self.credential(user, self.salted(password, salt, iterations), salt, iterations)


SCRAMS = {"SCRAM-SHA-256": Scram(1, "sha256"), "SCRAM-SHA-512": Scram(2, "sha512")}


def xor(one: bytes, other: bytes) -> bytes:
    return bytes(a ^ b for a, b in zip(one, other, strict=False))


def parts(pattern: re.Pattern[bytes], token: bytes) -> tuple[bytes, ...]:
    """Return the groups of `pattern` in `token`.  Raises LoginFailed if the token has another form."""
    match = pattern.fullmatch(token) if len(token) <= TOKEN_BYTES_MAX else None
    if match is None:
        raise LoginFailed("Invalid SCRAM message")
    return match.groups(b"")


class ScramServer:
    """Checks one login.  `find` returns the credential of a user, or None.  Nobody must be able to guess `nonce`."""

    def __init__(self, scram: Scram, find: Callable[[str], Credential | None], nonce: bytes) -> None:
        self.scram = scram
        self.find = find
        self.nonce = nonce
        self.done = False
        self.claimed_user = ""
        self._credential: Credential | None = None
        self._messages = b""

    def step(self, token: bytes) -> bytes:
        return self._challenge(token) if self._credential is None else self._verify(token, self._credential)

    def _challenge(self, token: bytes) -> bytes:
        """Answer the client's first message with the joint nonce, the user's salt and the iteration count."""
        acts_for, message, name, nonce = parts(CLIENT_FIRST, token)
        user = name.replace(b"=2C", b",").replace(b"=3D", b"=")  # SCRAM escapes its two separators
        self.claimed_user = user.decode(errors="replace")
        self._credential = self.find(self.claimed_user)
        is_delegation_token = b",tokenauth=true" in message.lower()  # minikafka issues none
        if self._credential is None or acts_for not in (b"", name) or is_delegation_token:
            raise LoginFailed(WRONG_LOGIN)

        self.nonce = nonce + self.nonce
        challenge = b"r=%s,s=%s,i=%d" % (self.nonce, b64encode(self._credential.salt), self._credential.iterations)
        self._messages = message + b"," + challenge
        return challenge

    def _verify(self, token: bytes, credential: Credential) -> bytes:
        """Check the client's proof, and return the server's signature.  Raises LoginFailed."""
        message, nonce, proof = parts(CLIENT_FINAL, token)
        if nonce != self.nonce and nonce.endswith(self.nonce):
            raise LoginFailed("The client repeats its nonce, as librdkafka does before 2.6.1: upgrade it, or use PLAIN")

        messages = self._messages + b"," + message
        client_key = xor(b64decode(proof), self.scram.sign(credential.stored_key, messages))
        if nonce != self.nonce or not hmac.compare_digest(self.scram.digest(client_key), credential.stored_key):
            raise LoginFailed(WRONG_LOGIN)
        self.done = True
        return b"v=" + b64encode(self.scram.sign(credential.server_key, messages))


class ScramClient:
    """Proves a password, and checks that the server knows it too.  Nobody must be able to guess `nonce`."""

    def __init__(self, scram: Scram, user: str, password: str, nonce: bytes) -> None:
        self.scram = scram
        self.user = user
        self.password = password
        self.nonce = nonce
        self.done = False
        self._first = b""
        self._signature = b""

    def step(self, token: bytes) -> bytes:
        """Take the next of three steps: name the user, prove the password, check the server's signature."""
        if not self._first:
            name = self.user.encode().replace(b"=", b"=3D").replace(b",", b"=2C")
            self._first = b"n=%s,r=%s" % (name, self.nonce)
            return b"n,," + self._first
        if not self._signature:
            return self._prove(token)
        if not hmac.compare_digest(token, self._signature):
            raise LoginFailed("The server does not know the password")
        self.done = True
        return b""

    def _prove(self, challenge: bytes) -> bytes:
        """Return the client's final message, with its proof.  Note the signature that the server must answer with."""
        nonce, salt, iterations = parts(SERVER_FIRST, challenge)
        if not nonce.startswith(self.nonce) or int(iterations) not in ITERATIONS:
            raise LoginFailed("The server sent a wrong nonce, or too few or too many iterations")

        scram = self.scram
        message = b"c=biws,r=" + nonce  # biws is "n,," in base64
        messages = b",".join([self._first, challenge, message])
        salted = scram.salted(self.password, b64decode(salt), int(iterations))
        client_key = scram.sign(salted, b"Client Key")
        server_key = scram.sign(salted, b"Server Key")
        self._signature = b"v=" + b64encode(scram.sign(server_key, messages))
        stored_key = scram.digest(client_key)
        proof = xor(client_key, scram.sign(stored_key, messages))
        return message + b",p=" + b64encode(proof)
