"""The loops of the rate limiter, and its requests with odd values."""

import json
from contextlib import suppress
from urllib.parse import quote

from chaos.planted import Change
from ratelimit.config.reload import RulesFile
from serving.background import FailureLog
from tests.contracts.bystander.cases import Loop, OddValues, outlives_the_bug, strict_json
from tests.contracts.cases import Exempt
from tests.contracts.servers.lb.lifecycle import post
from tests.contracts.servers.ratelimit.fairness import PORT
from tests.contracts.servers.ratelimit.lifecycle import InMemory

LOOPS = {
    "the file of rules": Loop(InMemory, RulesFile, "follow", outlives_the_bug),
    "the deadlines of calls to Redis": Exempt("The loop only fails futures.  Each caller goes on in its own task."),
    "the retries of idempotency": Exempt("The library has no server's loop.  tests/ratelimit/idempotency tests them."),
}


async def send(subject, text):
    checks = [
        json.dumps({"path": "/hour", "user": "odd", name: text}) for name in ("user", "path", "ip", "method", "cost")
    ]
    checks.append(f'{{"path": "/hour", "user": "odd", "cost": {text}}}')
    requests = [("POST", "/check", check) for check in checks] + [("POST", "/check/batch", f"[{checks[0]}]")]
    name = quote(text, safe="")
    requests += [
        ("GET", f"/limits/user={name}", ""),
        ("GET", f"/busiest?top={name}", ""),
        ("GET", f"/auth?denied={name}", ""),
    ]
    for method, path, body in requests:
        with suppress(OSError, EOFError):  # a head that is too long ends the connection
            status, _, _ = await post(PORT, path, body.encode(), method=method)
            assert status < 500


async def read_back(subject):
    for path in ("/rules", "/status", "/busiest", "/limits/user=odd"):
        status, _, content = await post(PORT, path, b"", method="GET")
        assert (status, bool(strict_json(content))) == (200, True)


async def wait(subject):
    """No request waits here, so the bystander's limit must still hold."""
    assert not await subject.admits(subject.item(1))


ODD_VALUES = {"requests": OddValues(InMemory, send, read_back, wait)}

PLANTED_BUGS = [("the file of rules", Change(FailureLog.__call__, "if is_repeated else", "if False else"))]
