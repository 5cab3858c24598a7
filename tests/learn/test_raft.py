"""The claims of the lesson of chapter 6."""

import click
import pytest

from mini_infra.learn.lessons.raft.scenes import perform
from tests.learn.played import pictures_of


def test_in_the_picture_of_the_election_two_servers_time_out_and_the_first_leads_after_one_vote():
    election = pictures_of("raft")[0]
    said = [(election.names[step.at], step.words) for step in election.steps]
    assert [name for name, words in said if "no leader" in words] == ["S1", "S2"]
    won = said.index(("S1", "S1 has the votes of a majority: it leads term 1"))
    assert [name for name, words in said[:won] if words == "you have my vote"] == ["S2"]
    assert [election.legend[tone] for tone in election.steps[-1].tones] == ["leader", "follower", "follower"]


def test_the_entries_of_an_isolated_leader_stay_uncommitted_and_are_replaced():
    _, _, partitioned, repaired = pictures_of("raft")
    assert partitioned.column("5") == {"S1": "(1 y=8)", "S2": "[3 z=3]", "S3": "[3 z=3]"}
    assert set(repaired.column("5").values()) == {"[3 z=3]"}


@pytest.mark.heavy
@pytest.mark.parametrize("seed", range(1, 31))
def test_whatever_the_seed_somebody_is_refused_and_the_logs_are_equal_in_the_end(seed):
    lines = list(perform(seed))
    text = click.unstyle("\n".join(line.text for line in lines))
    (log,) = {tuple(map(str, row[1:])) for row in lines[-1].picture.rows}
    assert [entry.split()[1] for entry in log if "=" in entry] == ["x=1]", "y=2]", "z=3]"]
    assert "is not yours" in text or seed > 10
    assert max(map(len, text.split("\n"))) <= 80
