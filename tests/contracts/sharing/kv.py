"""What the clients of a kvstore node share: its links to the other nodes, and its limit of open operations."""

import asyncio
from functools import partial
from unittest.mock import patch

from chaos.planted import Change
from kvstore.api.redis_commands import Session
from kvstore.requests import coordinator
from tests.contracts.cases import Exempt, Scenario
from tests.contracts.overload.kv import Defaults

OPERATIONS_MAX = 100
KEYS = [b"greedy %d" % number for number in range(4 * OPERATIONS_MAX)]


async def another_client_is_served_meanwhile(commands, subject):
    await subject.start()
    await subject.all_succeed([(b"SET", b"modest", b"value")], "n1")
    served = 0
    with patch.object(coordinator, "OPERATIONS_MAX", OPERATIONS_MAX):
        greedy = asyncio.create_task(subject.pipeline(commands, "n1"))
        while not greedy.done():
            assert await subject.pipeline([(b"GET", b"modest")], "n1") == [b"value"]
            served += 1
    assert not any(isinstance(reply, Exception) for reply in greedy.result())
    assert served >= 3


def beside(*commands):
    return Scenario(Defaults, partial(another_client_is_served_meanwhile, commands))


SHARED = {
    "the operations, beside a read of many keys": beside((b"MGET", *KEYS)),
    "the operations, beside a delete of many keys": beside((b"DEL", *KEYS)),
    "the links, beside a pipeline of large values": beside(*((b"SET", key, b"x" * 100_000) for key in KEYS[:20])),
    "the operations, beside thousands of connections": Exempt(
        "a node cannot tell whose they are; the limit is Riak's max_concurrent_requests, which refuses anybody"
    ),
}
PLANTED_BUGS = [
    ("the operations, beside a read of many keys", Change(Session.results_of, "KEYS_AT_ONCE)", "len(names))"))
]
