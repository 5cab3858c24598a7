"""The same random commands to redis-server 7.0.15 and to ours, chapter by chapter, in both protocols.

Some seeds run here; `python -m tests.oracles.comparer CHAPTER --seeds 1000` runs as many as you like.
"""

import importlib
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.effort import THOROUGH
from tests.oracles.comparer import Disagreement, compare, judge, known_differences
from tests.oracles.real_redis import RawClient
from tests.oracles.recordings import RECORDED, replay

CHAPTERS = sorted(path.stem for path in (Path(__file__).parent / "generators").glob("*.py") if path.stem != "__init__")
CHAPTERS = [name for name in CHAPTERS if name not in RECORDED]
REQUESTS = 1500


@pytest.fixture(params=CHAPTERS)
def chapter(request):
    return importlib.import_module(f"tests.oracles.generators.{request.param}")


@pytest.fixture
def real(chapter) -> Iterator[RawClient]:
    with judge(chapter) as client:
        yield client


@pytest.mark.processes
@pytest.mark.parametrize("protocol", [2, 3])
def test_ours_answers_as_the_real_server_does(chapter, real, protocol):
    # The protocols differ only in their replies, so each gets other requests.
    for seed in (protocol - 2, protocol) if THOROUGH else (protocol,):
        compare(chapter, seed, REQUESTS, real, protocol)


@pytest.mark.heavy
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("name", RECORDED)
def test_ours_answers_as_the_recorded_server_did(name, protocol):
    assert replay(name, protocol) >= 1000


def test_every_known_difference_says_why():
    assert [one for one in known_differences() if len(one.why) < 10] == []


def test_a_disagreement_in_an_unordered_reply_shows_only_the_lines_that_differ():
    requests = [[b"MSET", b"a", b"1", b"b", b"1", b"c", b"1"], [b"KEYS", b"*"]]
    chapter = SimpleNamespace(UNORDERED={b"KEYS"}, requests=lambda random: requests)
    keys = b"*3\r\n$1\r\nb\r\n$1\r\na\r\n$1\r\nx\r\n"
    real = SimpleNamespace(call=lambda name, *words: keys if name == b"KEYS" else b"+OK\r\n")
    with pytest.raises(Disagreement) as found:
        compare(chapter, 1, 2, real, protocol=3)
    assert "real [b'x']\n  ours [b'c']" in str(found.value)
