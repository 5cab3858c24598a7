"""`mini chaos`, `mini simulate` and `mini experiment` lead to each other."""

import json

import pytest

from chaos.planted import Change, bugs_of
from lab.traffic.catalog import all_experiments
from tests.terminal import Terminal


@pytest.fixture
def mini(tmp_path):
    """A terminal where no lab runs."""
    return Terminal(variables={"MINI_DATA": str(tmp_path / "data")})


@pytest.mark.parametrize("command", ["chaos", "simulate", "experiment"])
def test_each_help_says_which_command_to_take(command, mini):
    advice = mini.run(f"{command} --help").output.partition("Which command to take:\n")[2].split("\n\n")[0]
    assert [line.split()[1] for line in advice.splitlines()] == ["experiment", "chaos", "simulate", "chaos"]


@pytest.mark.parametrize(
    ("typed", "exit_code", "right"),
    [
        ("chaos kafka-acks", 2, "experiment kafka-acks"),
        ("chaos raft", 2, "simulate raft"),
        ("chaos server idempotency", 2, "simulate idempotency"),
        ("chaos dynamo", 2, "chaos kv"),
        ("chaos sentinel", 2, "chaos redis-ha"),
        ("chaos kafka --bug majority-commits", 2, "simulate kafka --bug majority-commits"),
        ("simulate kv-partition", 2, "chaos kv-partition"),
        ("simulate kv-quorum", 2, "experiment kv-quorum"),
        ("simulate redis --bug lowest-offset-wins", 2, "simulate redis-ha --bug lowest-offset-wins"),
        ("experiment kafka", 1, "chaos kafka"),
    ],
)
def test_a_name_of_another_command_is_refused_with_that_command(typed, exit_code, right, mini):
    result = mini.run(typed)
    assert (result.exit_code, f"`mini {right}`" in result.stderr) == (exit_code, True), result.output


def test_experiments_are_listed_without_a_lab_but_do_not_run(mini):
    assert [each["name"] for each in json.loads(mini("experiment --json"))] == list(all_experiments())
    assert "\nkafka-acks " in mini("experiment")
    refused = mini.run("experiment kafka-acks")
    assert (refused.exit_code, refused.stdout, "mini up" in refused.stderr) == (1, "", True)


@pytest.mark.parametrize("command", ["chaos", "simulate"])
def test_a_bug_whose_line_was_edited_is_refused_in_a_sentence(command, mini, monkeypatch):
    bug = bugs_of("kafka")["ack-before-replication"]
    monkeypatch.setattr(bug, "changes", [Change(bug.changes[0].where, "words that are gone", "False")])
    result = mini.run(f"{command} kafka --bug {bug.name}")
    assert (result.exit_code, "minikafka/replication/rules.py was edited" in result.stderr) == (1, True)
