"""The keys of lb.toml, changed by a reload.

A name begins with its table, such as `pool.check.rise`.  A value is a text of TOML, or None if the file lacks the key.
"""

import tomllib
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from lb.config.declaring import keys_of
from lb.config.listeners import ListenerSettings
from lb.config.pools import PoolSettings
from simulation.network import NetworkOptions
from simulation.world import World
from tests.contracts.live_settings.cases import Case, until_second, without
from tests.contracts.live_settings.fields import fields_of
from tests.lb.rig import Rig, request

NETWORK = NetworkOptions(latency_mean_s=0.00001, split=0)
"""On a steady network, fewer response times and buffers differ by chance."""


def lines_of(table, values):
    """Return the lines of lb.toml for the listener or for the pool."""
    lines = ""
    for name, text in values.items():
        its_table, _, key = name.partition(".")
        if its_table == table and text is not None:
            lines += f"{key} = {text}\n"
    return lines


async def ask_each(clients):
    for client in clients:
        answer = await client.ask(request())
        assert answer.status == 200, answer


def run(seed, start, changes):
    """Run a balancer with two backends, and two clients that keep their connections."""

    async def story(rig):
        await rig.several("ab")
        await rig.start(lines_of("listener", start), lines_of("pool", start))
        clients = [await rig.connect(), await rig.connect()]

        for second, change in enumerate(changes, start=1):
            await ask_each(clients)
            refusal = await rig.reload(lines_of("listener", change), lines_of("pool", change))
            assert refusal is None
            await until_second(second)

        await ask_each(clients)
        await until_second(3)
        fields = fields_of({"balancer": rig.server})
        await rig.stop()
        return fields

    with TemporaryDirectory() as folder:
        return World(seed, network=NETWORK).run(lambda _: story(Rig(Path(folder))))


# The values

LEFT_OUT = {
    "*.listen *.accept_proxy *.allow *.deny": "these would lock the clients out",
    "*pool *.redirect* *answer.* *.split.* *.forward_proxy.*": "these would keep the requests from the backends",
    "*.check.grpc *.check.service *.check.port *.check.status *.check.body": "the backends would fail the check",
    "*.tls.* *_file *_rules *.client_authorities *.error_pages": "these need files",
    "*.mode *.socket_mode *.http2 *.send_proxy *.registry": "these need other clients, backends or servers",
    "*.backends *.routes *.tls": "these are lists of tables",
}
CANDIDATES = (
    *("true", "false", "7", "0.5"),
    *('"7s"', '"7KB"', '"header:x"', '"/x"', '"ring_hash"', '"sixteen-letters-or-more"'),
    *('["404"]', '["900/h"]', '["x-a"]', '{x-a = "b"}'),
)
"""A key gets the first of these texts that it accepts, and that is not its default."""
CHOSEN = {
    "listener.cache.size": '"2MB"',
    "listener.limit_on_failure": '"closed"',
    "listener.max_head": '"9KB"',
    "listener.trusted_proxies": '["192.0.2.0/24"]',
    "pool.breaker.max_time": '"9s"',
    "pool.ejection.max_time": '"9s"',
}


def other_text(key, default):
    """Return the first of CANDIDATES that gives the key another value, or None."""
    for text in CANDIDATES:
        value = tomllib.loads(f"key = {text}")["key"]
        with suppress(ValueError):
            if key.read(value) != default:
                return text
    return None


def other_texts(table, prefix):
    """Yield the name and another text for each key of `table`, and of the single tables in it.  The text may be None."""
    for name, key in keys_of(table).items():
        if key.table and key.many:
            yield f"{prefix}.{name}", None
        elif key.table:
            yield from other_texts(key.table, f"{prefix}.{name}")
        else:
            default = table.__dataclass_fields__[name].default
            yield f"{prefix}.{name}", other_text(key, default)


def values(given):
    """Return the usual and the other values.  The usual file has only the keys that are `given`."""
    texts = dict(other_texts(ListenerSettings, "listener")) | dict(other_texts(PoolSettings, "pool"))
    other = without(LEFT_OUT, texts | CHOSEN)
    missing = [name for name, text in other.items() if text is None]
    assert not missing, f"give these keys a text in CHOSEN, or a reason in LEFT_OUT: {missing}"
    return dict.fromkeys(other) | given, other


# The cases

OPTIONAL_TABLES = {
    "listener.cache.size": '"1MB"',
    "pool.algorithm": '"ring_hash"',  # this is its other value too, since a new algorithm would hide a stale load_factor
    "pool.breaker.probes": "2",
    "pool.check.rise": "1",
    "pool.sticky.by": '"header:x"',
}
"""With these keys, the cache, the breakers and so on exist from the start.  So a reload must update them."""
MAY_STAY = {"FastBackendConnection._next_check_at": "a timer that fires before the new deadline is set again"}
MAY_STAY_OF_NEW_TABLES = MAY_STAY | {"OpenConnections.accepted": "it counts the connections since the start"}
LIVE_SETTINGS = {
    "a reload adds tables": Case(run, partial(values, {}), MAY_STAY_OF_NEW_TABLES),
    "a reload changes tables": Case(run, partial(values, OPTIONAL_TABLES), MAY_STAY),
}
