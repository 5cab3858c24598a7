"""`mini simulate`: its options reach the scenario, and `--bug` says whether and how a planted bug was caught."""

import asyncio
from itertools import count

import pytest
from click.testing import CliRunner

from chaos import campaign
from chaos.frame import Violated
from chaos.guarantees import GUARANTEES
from chaos.planted import bugs_of
from chaos.timeline import Moment
from chaos.violations import Severity, join_violations, with_story
from cli.simulate import simulate
from simulation import runner

BUG = bugs_of("redis")["reply-before-fsync"]
PLANT = f"redis --bug {BUG.name} --workers 1"


def run(words):
    return CliRunner().invoke(simulate, words.split())


@pytest.mark.parametrize(
    ("words", "name", "arguments"),
    [
        ("redis", "redis", {"appendfsync": None, "stress": None}),
        ("redis --appendfsync always", "redis --appendfsync always", {"appendfsync": "always"}),
        ("redis --stress memory", "redis --stress memory", {"stress": "memory"}),
        ("kafka", "kafka", {"transactions": False}),
        ("kafka --transactions", "kafka --transactions", {"transactions": True}),
    ],
)
def test_the_options_of_a_server_reach_its_scenario_and_the_replay_command(words, name, arguments, monkeypatch):
    calls = []
    monkeypatch.setattr(campaign, "run", lambda name, judge, **seeds: calls.append((name, judge.keywords)))
    assert run(words).exit_code == 0
    ((called, keywords),) = calls
    assert called == name
    assert arguments.items() <= keywords.items()


@pytest.mark.processes
def test_a_bug_is_shown_and_caught_and_the_printed_command_replays_it():
    found = run(PLANT)
    assert found.exit_code == 0, found.output
    for words in (BUG.mistake, "miniredis/persistence/files.py:", "    - ", "    + ", "Caught by", "write is lost."):
        assert words in found.output
    assert "Traceback" not in found.output
    replayed = run(found.output.rpartition("replay it: mini simulate ")[2])
    assert replayed.exit_code == 0, replayed.output
    assert "start redis" in replayed.output
    assert replayed.output.endswith(found.output.partition("The checker says")[2])


@pytest.mark.processes
def test_seeds_that_miss_a_bug_say_so_and_are_skipped_when_resumed(tmp_path, monkeypatch):
    monkeypatch.setattr(campaign, "commit", lambda: "abc")
    monkeypatch.setattr(BUG, "verdict", "an error that no checker has")
    words = f"{PLANT} --first-seed 1 --seeds 4 --resume {tmp_path / 'seeds'}"
    first, again = run(words), run(words)
    assert (first.exit_code, again.exit_code) == (1, 1)
    assert "Not caught by any of 4 seeds" in first.output
    assert "but not with the error that this bug is known for" in first.output
    assert " passes" in first.output
    assert " passes" not in again.output


@pytest.mark.parametrize(
    ("words", "advice"),
    [
        ("redis --bug reply-befor-fsync", "Did you mean 'reply-before-fsync'?"),
        ("raft --story", "add --replay SEED"),
        ("raft --bug x", "mini simulate raft --list-bugs"),
        (f"{PLANT} --stress memory", "--stress cannot be used with --bug"),
    ],
)
def test_a_mistake_gets_advice(words, advice):
    result = run(words)
    assert result.exit_code == 2
    assert advice in result.output


@pytest.mark.parametrize("server", simulate.commands)
def test_every_bug_is_listed(server):
    lines = run(f"{server} --list-bugs").output.splitlines()
    assert [line.split()[0] for line in lines[1:] if not line.startswith(" ")] == list(bugs_of(server))
    assert max(map(len, lines)) <= 80


@pytest.mark.parametrize("server", simulate.commands)
def test_every_simulation_says_what_it_checks(server):
    assert all(len(guarantee) <= 78 for guarantee in GUARANTEES[server])


@pytest.mark.processes
def test_seeds_that_pass_say_which_faults_they_met_and_what_held():
    lines = run("lb --seeds 1 --first-seed 2 --workers 1").output.splitlines()
    assert any(line.startswith("  fault ") for line in lines)
    assert lines[lines.index("Guarantees that held:") + 1 : -1] == [
        *(f"  {guarantee}" for guarantee in GUARANTEES["lb"]),
        "Not tested here, or only in part:",
        "  cache: `mini simulate cache --seeds 20`",
        "An edit can break a rule and still keep the guarantees. To test the rules:",
        "  `make test ONLY=lb-mechanisms`",
    ]
    assert max(map(len, lines)) <= 80


@pytest.mark.processes
def test_a_planted_bug_is_told_as_a_story():
    told = run(f"{PLANT} --story")
    assert told.exit_code == 0, told.output
    story = told.output.partition("has drawn")[2].partition("Caught by")[0]
    assert "s  redis loses power, and all that was not durable.\n" in story
    assert len(story.splitlines()) < 60


def failed_seed(seed, error, note=None):
    async def fails(world):
        world.trace.note("a packet")
        if note:
            error.add_note(note)
        raise error

    return runner.run_seed(fails, seed)


def printed_for(failures, monkeypatch):
    monkeypatch.setattr(runner, "run_seeds", lambda *_, **__: runner.Summary(seeds=9, failures=failures))
    result = run("raft --seeds 9")
    assert result.exit_code == 1
    return result.output.splitlines()


def test_failed_seeds_are_told_in_the_words_of_the_checker_and_lead_to_a_story(monkeypatch):
    failures = [failed_seed(seed, Violated(f"write {seed} is lost")) for seed in (9, 2, 7, 8, 4)]
    assert printed_for(failures, monkeypatch) == [
        "",
        "Seed 2, violation: write 2 is lost",
        "Seed 4, violation: write 4 is lost",
        "Seed 7, violation: write 7 is lost",
        "2 more seeds failed.",
        "To read seed 2: mini simulate raft --replay 2 --story",
    ]


def test_a_failed_seed_tells_the_story_of_its_gravest_violation_and_keeps_the_exact_text(monkeypatch):
    lost = with_story("lost Write(value=b'v')", Severity.LOST, "A write is lost.", Moment(4, "it is acknowledged"))
    result = failed_seed(1, Violated(join_violations(["timed out", lost], "with Plan()")))
    assert "Violated: timed out\nlost Write(value=b'v')\nwith Plan()\n" in result.failure
    assert printed_for([result], monkeypatch)[1:-1] == [
        "Seed 1, violation: A write is lost.",
        "  4.0 s  it is acknowledged",
    ]


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("b'job' is at [1, 2, 3], and not at []", "'job' is at 1, 2 and 3, and not at none"),
        ("the ISR of ('orders', 0) is (3,)", "the ISR of orders-0 is 3"),
        ("[b'a, b'] got ReplyError('BUSY')", "'a, b' got ReplyError: 'BUSY'"),
        ("""TimeoutError() or OSError(111, "no ('n1', 80)")""", 'TimeoutError or OSError: "no n1:80"'),
        ("lb's write (7) is lost", "lb's write (7) is lost"),
    ],
)
def test_a_violation_without_a_story_is_told_without_the_notation_of_python(text, told, monkeypatch):
    assert printed_for([failed_seed(1, Violated(text))], monkeypatch)[1] == f"Seed 1, violation: {told}"


@pytest.mark.parametrize(
    ("error", "note"), [(KeyError("k"), None), (Violated("no progress"), "also unhandled: n1: KeyError('k')")]
)
def test_a_crash_keeps_its_traceback_but_not_its_packets(error, note, monkeypatch):
    text = "\n".join(printed_for([failed_seed(1, error, note), failed_seed(2, error)], monkeypatch))
    assert (text.count("Traceback"), "KeyError" in text, "a packet" in text) == (1, True, False)
    assert text.endswith("1 more seed failed.\nTo read seed 1: mini simulate raft --replay 1 --story")


async def loses_a_write(world):
    raise Violated("a write is lost")


@pytest.mark.processes
def test_a_failed_seed_is_told_only_once_and_after_the_coverage(capsys):
    options = {"until": 100, "seeds": 1, "first_seed": 1, "replay": None, "workers": 1, "resume": None}
    assert campaign.run("raft", loses_a_write, twice=False, **options) == 1
    *progress, _, told, _ = capsys.readouterr().err.splitlines()
    assert told == "Seed 1, violation: a write is lost"
    assert [line for line in progress if " failed" not in line] == []


def test_seeds_that_were_never_run_do_not_pass(monkeypatch):
    monkeypatch.setattr(runner, "run_seeds", lambda *_, **__: runner.Summary())
    result = run("raft --seeds 3")
    assert (result.exit_code, result.output) == (3, "No verdict: only 0 of 3 seeds were run.\n")


@pytest.mark.parametrize(("more", "seeds"), [("", []), ("--twice", [1])])
def test_a_seed_that_has_passed_is_skipped_unless_it_is_now_to_be_compared_with_itself(
    more, seeds, tmp_path, monkeypatch
):
    (file := tmp_path / "seeds").write_text("raft commit abc\n1 ok hash\n")
    asked = []
    monkeypatch.setattr(campaign, "commit", lambda: "abc")
    monkeypatch.setattr(
        runner, "run_seeds", lambda _, wanted, **__: asked.extend(wanted) or runner.Summary(len(wanted))
    )
    result = run(f"raft --seeds 1 --resume {file} {more}")
    assert (result.exit_code, asked, "No seed was run now" in result.output) == (0, seeds, not seeds)


def test_a_replayed_seed_is_really_compared_with_itself():
    runs = count(1)

    async def differs_each_time(world):
        for _ in range(next(runs)):
            world.trace.note("a step")
            await asyncio.sleep(1)

    options = {"until": 100, "seeds": 1, "first_seed": 1, "replay": 1, "workers": None, "resume": None}
    assert [campaign.run("raft", differs_each_time, twice=twice, **options) for twice in (False, True)] == [0, 1]
