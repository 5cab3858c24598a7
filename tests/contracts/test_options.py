"""An accepted option has an effect: each argument and each key of the limiter works, or warns at start-up.

The arguments are read from the classes in docs/surface.md, and the keys from the schema.  The rows are in options/.
"""

import asyncio
import inspect
import re
from importlib import import_module

import pytest

from chaos.planted import ROOT, Change
from ratelimit import asgi, routes, wsgi
from ratelimit.config import rules_file
from ratelimit.idempotency import Execution
from ratelimit.idempotency.store_client import StoreClient
from ratelimit.stores import failing, memory, shards
from simulation.world import World
from tests.contracts.options import arguments, rules
from tests.contracts.options.probes import Elsewhere, New, Warns
from tests.contracts.settings.ratelimit import SECTIONS

ROWS = arguments.ROWS | rules.ROWS
EVENTS = re.compile("The store does not answer|The table of .* is full")  # these warnings are not about options


def documented_arguments():
    """Yield the arguments of each documented class.  Tuples, exceptions and an Execution hold results, not options."""
    surface = (ROOT / "docs/surface.md").read_text(encoding="utf-8")
    for module, names in re.findall(r"^\| `(ratelimit[\w.]*)` \|(.*?)\|", surface, re.MULTILINE):
        prefix = {"ratelimit.wsgi": "wsgi.", "ratelimit.idempotency": "idempotency."}.get(module, "")
        for name in re.findall(r"`([A-Z]\w+)`", names):
            kind = getattr(import_module(module), name)
            if issubclass(kind, tuple | Exception | Execution):
                continue
            methods = {f"{name}.{one}": getattr(kind, one) for one in ("limited", "from_url") if hasattr(kind, one)}
            for title, function in {name: kind, **methods}.items():
                for parameter in inspect.signature(function).parameters.values():
                    if parameter.name != "self" and parameter.kind != parameter.VAR_KEYWORD:
                        yield f"{prefix}{title}.{parameter.name}"


def observe(probe, options):
    async def run(_=None):
        return await probe(**{name: one.make() if isinstance(one, New) else one for name, one in options.items()})

    return World(1).run(run, until=1000) if hasattr(probe, "is_virtual") else asyncio.run(run())


def check(name, caplog):
    row = ROWS[name]
    option = "line" if name in rules.ROWS else name.partition(",")[0].rpartition(".")[2]
    if isinstance(row, Elsewhere):
        file, test = row.split("::")
        source = (ROOT / "tests/ratelimit" / file).read_text(encoding="utf-8")
        assert f"{option}=" in source.partition(f"def {test}")[2].partition("\n\n\n")[0]
    elif isinstance(row, Warns):
        asyncio.run(row.probe(script="", **row.others, **{option: row.value}))
        assert row.text in caplog.text
    else:
        assert observe(row.probe, row.others) == row.before != row.after
        caplog.clear()
        assert observe(row.probe, row.others | {option: row.value}) == row.after
        assert not [
            text for logger, _, text in caplog.record_tuples if "ratelimit" in logger and not EVENTS.match(text)
        ]


def test_every_argument_and_every_key_has_a_row():
    keys = {f"{section}.{key}" for section, keys in SECTIONS.items() if section != "HOW_MUCH" for key in keys}
    keys -= {f"FILE.{section.lower()}" for section in SECTIONS}  # these sections have a row for each of their keys
    assert {name for name in ROWS if "," not in name} == {*documented_arguments(), *keys}


@pytest.mark.slow
@pytest.mark.parametrize("name", ROWS)
def test_an_option_works_or_warns_at_start_up(name, caplog):
    check(name, caplog)


# fmt: off
PLANTED_BUGS = [
    ("RouteLimit.name", Change(routes.route_of, "{methods}:", "")),
    ("RouteLimit.name", Change(routes.route_of, "{mounts}", "")),
    ("RouteLimit.name", Change(routes.route_of, "included is not None", "False")),
    ("RouteLimit.key, async", Change(
        routes.RouteLimit.count, "await awaited(self._key(request))", "self._key(request).close()")),
    ("RouteLimit.on_failure, sync", Change(failing.guarded, "MemoryStore | Guard)", "Guard) or not awaits(store)")),
    ("RouteLimitHeaders.app", Change(routes.RouteLimit.count, "if FIELDS_KEY in request.scope", "if False")),
    ("RULE.path, one level", Change(rules_file._Reading.paths_and_methods, "in where.paths", "in ()")),
    ("ALLOW.method, unknown", Change(rules_file._Reading.paths_and_methods, "where.methods - METHODS", "()")),
    ("RULE.who, content type", Change(wsgi.request_of, "get(prefix", 'get("HTTP_"')),
    ("LIMIT.log_denied", Change(memory._hit_all_or_none, "table.algorithm.keeps_denied", "False")),
    ("idempotency.Policy.replay_status, redirect",
     Change(StoreClient._claim_after_redirects, 'execution.name += "+"', "break")),
    ("MemoryStore.max_keys, full", Change(shards.Cleaner._evict, "self._reserved", "0")),
    ("RateLimitMiddleware.charge, higher", Change(asgi.RateLimitMiddleware._take_up_to, "cost > 0", "False")),
]
# fmt: on


@pytest.mark.slow
@pytest.mark.parametrize(("name", "change"), PLANTED_BUGS, ids=[name for name, _ in PLANTED_BUGS])
def test_the_contract_catches_a_planted_bug(name, change, caplog):
    with change.applied(), pytest.raises(AssertionError):
        check(name, caplog)
