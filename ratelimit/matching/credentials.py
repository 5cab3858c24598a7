"""Which fields of an HTTP request say who sends it, or prove that.

No standard lists them, so the name decides: `Cookie`, and each name with a word such as `auth`, `key` or `user` in it.
That remains a guess.  It is used only where a wrong match is cheap: lb's cache does not share the response, the limiter
hashes the value, and a trace masks it.
"""

import re

WORDS = re.compile(rb"cookie|auth|key|token|session|secret|password|user|email|jwt|oidc|cert")
# These have such a word, but say nothing of the user.  Browsers send fields such as `Sec-Fetch-User` by themselves.
HARMLESS = re.compile(rb"user-agent|idempotency-key|sec-(?:fetch|ch|websocket)-.*")


def is_credential(name: bytes) -> bool:
    """Return whether a field or a cookie is a credential, by its name in lower case."""
    return WORDS.search(name) is not None and HARMLESS.fullmatch(name) is None
