r"""PLAIN: the client sends its name and its password.  Without TLS, anybody on the way can read both.

    client   \0 ann \0 secret   ──>        before the first \0 may stand the user for whom ann wants to act
                                <──   an empty token

Source: RFC 4616; Kafka `PlainSaslServer`.  Next: scram.py, which never sends the password.
"""

from collections.abc import Mapping
from hmac import compare_digest
from typing import Protocol

PLAIN = "PLAIN"
WRONG_LOGIN = "Invalid username or password"


class LoginFailed(Exception):
    """The other side did not prove who it is, or does not accept our proof.  The text contains no secret."""


class Side(Protocol):
    """One side of a mechanism.  A client's first step gets an empty token."""

    done: bool
    """Whether the login has succeeded."""

    def step(self, token: bytes) -> bytes:
        """Return the answer to a token of the other side.  Raises LoginFailed."""


class PlainServer:
    """Checks one login against `passwords`, which has the password of each user."""

    def __init__(self, passwords: Mapping[str, str]) -> None:
        self.passwords = passwords
        self.done = False
        self.claimed_user = ""

    def step(self, token: bytes) -> bytes:
        """Check the client's only message: an authorization id, a user and a password.  Raises LoginFailed."""
        if token.count(b"\0") != 2:
            raise LoginFailed("Invalid SASL/PLAIN response: expected 3 tokens")
        acts_for, user, password = token.split(b"\0")
        self.claimed_user = user.decode(errors="replace")
        expected = self.passwords.get(self.claimed_user)
        # The time that `==` takes would tell how many bytes were right.
        if not user or not expected or not compare_digest(password, expected.encode()):
            raise LoginFailed(WRONG_LOGIN)
        if acts_for not in (b"", user):
            raise LoginFailed("Client requested an authorization id that is different from username")
        self.done = True
        return b""


class PlainClient:
    """Sends a name and a password.  Any token in return means that they were accepted."""

    def __init__(self, user: str, password: str) -> None:
        self._token = f"\0{user}\0{password}".encode()
        self.done = False

    def step(self, token: bytes) -> bytes:
        """Return the credentials at the first call.  The second call ends the login."""
        answer = self._token
        self._token = b""
        self.done = not answer
        return answer
