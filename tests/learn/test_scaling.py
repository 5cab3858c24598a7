"""Chapter 8, typed word by word, shows what it claims.

No claim depends on the speed of the computer: each is about counts, or about the work for one answer.  The whole
chapter takes many minutes, so a usual run jumps to one section, as a learner in a hurry does.
"""

import re
from contextlib import closing

import pytest
from pytest import approx

from tests.effort import THOROUGH
from tests.learn.scaling import CHANGE, CHAPTER, PICTURE, ROWS, WikiLearner

OWN_EDIT = "without the author's own edit"


def one_server(loads):
    [alone] = loads["1"]
    assert (alone.web_ms(), alone.wrong) == (100, {})


def database(loads):
    apart, far = loads["2"]
    assert (apart.web_ms(), apart.queries_an_answer(), apart.wrong) == (60, 1, {})
    assert far.web_ms() == 60


def balancer(loads):
    [in_memory], [shared] = loads["3a"], loads["3b"]
    assert set(in_memory.wrong) == {"failed with 401"}
    assert shared.wrong == {}
    assert (shared.web_ms(), shared.queries_an_answer()) == (approx(60, abs=0.2), 1)
    assert len(shared.busy("web-.")) == 3 and min(shared.busy("web-.")) > 0


def replicas(loads):
    (usual, lagging), [own_edits], [faster] = loads["4a"], loads["4b"], loads["4c"]
    assert usual.queries_an_answer() == 1
    assert usual.queries_an_answer("db") < 0.2
    assert lagging.wrong[OWN_EDIT] > 0
    assert own_edits.wrong[OWN_EDIT] == 0
    assert faster.web_ms() == approx(30, abs=0.2)


def cache(loads):
    [only_ttl], (invalidated, lagging, stampede), [one_fills] = loads["5a"], loads["5b"], loads["5c"]
    assert only_ttl.queries_an_answer() < 0.9
    assert invalidated.share("stale") < only_ttl.share("stale")
    assert lagging.wrong["stale"] > 0
    assert stampede.answers == one_fills.answers == 20
    assert sum(stampede.queries()) > sum(one_fills.queries()) == 1


def cdn(loads):
    [far], [near] = loads["6a"], loads["6b"]
    assert far.web_ms() == approx(30, abs=0.2)
    assert near.web_ms() < 0.8 * far.web_ms()
    assert near.wrong["stale"] > 0 == near.wrong[OWN_EDIT]


def second_site(loads):
    """The chapter's own commands check which write survives the conflict."""
    (_, writing, browsing), [two_primaries] = loads["7a"], loads["7b"]
    assert (writing.queries_an_answer("db"), writing.queries("db-east")) == (1, [0])
    assert sum(browsing.queries("db-east")) > 0 == sum(browsing.queries("db-replica-."))
    assert (two_primaries.queries_an_answer("db-east"), two_primaries.queries("db")) == (1, [0])


def queue(loads):
    """The chapter's own commands check that the job is done twice, and then counts once."""
    [in_the_request], [queued] = loads["7c"], loads["8a"]
    assert in_the_request.web_ms() > 70
    assert (queued.web_ms(), queued.wrong.keys() - {"stale"}) == (approx(30, abs=0.2), set())
    assert queued.busy("resizer") != [0]


def shards(loads):
    [one_primary], [before_the_move], (moved, even, hot) = loads["8b"], loads["9a"], loads["9b"]
    assert one_primary.queries_an_answer("db") == 1
    assert before_the_move.wrong["empty"] == 60 - sum(before_the_move.queries("db")) > 30
    assert (moved.answers, moved.wrong) == (60, {})
    assert max(even.queries()) < 0.5 * even.answers
    assert max(hot.queries()) > 0.7 * hot.answers


def slow_dependency(loads):
    (healthy, cascade), [timeout], (breaker, healed) = loads["10a"], loads["10b"], loads["10c"]
    assert healthy.wrong == cascade.wrong == {}
    assert sum(cascade.column(3, "web-.")) > 3 * sum(cascade.busy("web-."))  # the workers are held, and do not work
    assert set(timeout.wrong) == {"with no ad: timeout"}
    assert breaker.wrong["with no ad: circuit open"] > breaker.wrong["with no ad: timeout"] > 0
    assert healed.share("with no ad: circuit open") < breaker.share("with no ad: circuit open")


def envelope(loads):
    [five] = loads["11"]
    assert (len(five.busy("web-.")), five.web_ms()) == (5, approx(30, abs=0.3))
    assert 0.2 < five.queries_an_answer() < 0.3 + 2 * 60 / five.answers  # a page may miss twice while the cache fills


CLAIMS = {
    "1. One server": one_server,
    "2. The database gets its own machine": database,
    "3. A balancer and three servers": balancer,
    "4. Read replicas": replicas,
    "5. A cache": cache,
    "6. A CDN": cdn,
    "7. A second site": second_site,
    "8. A queue": queue,
    "9. Shards": shards,
    "10. A slow dependency": slow_dependency,
    "The back of an envelope": envelope,
}
IN_A_USUAL_RUN = "5. A cache"


def sections():
    """Return the text under each heading of the chapter."""
    parts = re.split(r"(?m)^## (.*)\n", CHAPTER.read_text())
    return dict(zip(parts[1::2], parts[2::2], strict=True))


def test_each_section_with_a_load_has_its_claims():
    assert [heading for heading, text in sections().items() if "$ python load.py" in text] == list(CLAIMS)


def test_the_picture_has_all_its_rows():
    assert [label for label in ROWS if f">{label}<" not in PICTURE.read_text()] == []


@pytest.mark.processes
def test_the_chapter_goes_as_shown(tmp_path):
    with closing(WikiLearner(tmp_path)) as learner:
        if not THOROUGH:
            earlier_text = CHAPTER.read_text().partition(f"## {IN_A_USUAL_RUN}")[0]
            learner.change(CHANGE.findall(earlier_text)[-1])
        for heading in CLAIMS if THOROUGH else [IN_A_USUAL_RUN]:
            learner.work_through(sections()[heading])
            CLAIMS[heading](learner.reports)
