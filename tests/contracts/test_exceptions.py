"""An exception of our libraries can cross processes.

A process pool pickles it, and hangs if it cannot be rebuilt.  Celery's JSON results call its class with its `args`.
"""

import ast
import json
import pickle
import re

import pytest

from durable.journal import CorruptJournal
from raft.ready import NotLeader
from ratelimit import CostTooHigh, Decision, Limit, RateLimited
from ratelimit.config.rules_file import RulesError
from ratelimit.routes import TooManyRequests
from ratelimit.service.questions import BadQuestion
from ratelimit.stores.redis_link import StoreUnavailable
from serving.config import SettingError
from simulation.world import HostFailure
from tooling.processes.child import ROOT

LIBRARIES = ("durable", "hashring", "mini_infra", "raft", "ratelimit", "serving", "simulation")
EXCEPTION = re.compile(r"(?m)^class \w+\(.*(Error|Exception|Refused|Unavailable)\):\n( .*\n|\n)+")
LIMIT = Limit.parse("3 per minute")
DENIAL = Decision(allowed=False, remaining=0, retry_after_ms=20_000, reset_ms=60_000)

OF_A_HIT = [RateLimited("ann", LIMIT, DENIAL), CostTooHigh(4, 3), StoreUnavailable("no answer", sent=True)]
EXAMPLES = [
    *OF_A_HIT,
    BadQuestion("no such rule", 404),
    CorruptJournal("data/1.log", 7, "a wrong checksum"),
    HostFailure(["n1 has failed"]),
    NotLeader(2),
    RulesError(["one mistake", "another"]),
    SettingError("port", "x", "line 1", "expected a number"),
    TooManyRequests(429, LIMIT, DENIAL, {"Retry-After": "20"}),
]


def name_of(error):
    return type(error).__name__


def test_each_exception_with_its_own_constructor_has_an_example():
    sources = (path.read_text() for library in LIBRARIES for path in (ROOT / library).rglob("*.py"))
    classes = (found.group() for source in sources for found in EXCEPTION.finditer(source))
    names = {ast.parse(text).body[0].name for text in classes if "def __init__" in text}
    assert names == set(map(name_of, EXAMPLES))


@pytest.mark.parametrize("error", EXAMPLES, ids=name_of)
def test_an_exception_survives_pickle(error):
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), copy.args, str(copy), vars(copy)) == (type(error), error.args, str(error), vars(error))


@pytest.mark.parametrize("error", OF_A_HIT, ids=name_of)
def test_what_a_limited_task_raises_is_rebuilt_from_json(error):
    arguments = json.loads(json.dumps(error.args))
    assert str(type(error)(*arguments)) == str(error)
