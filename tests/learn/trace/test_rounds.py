"""A value in a loop is shown with its round."""

from mini_infra.learn.trace.record import calls
from mini_infra.learn.trace.record.calls import ROOT
from minirabbit.routing.topics import fits
from tests.learn.trace.scripted import Script, recorded


def shown(function, *arguments):
    """Return the values outside of rounds and the rounds of a call, each by the text of its line."""
    script = Script()
    script.ask(b"GET a\r\n", calls=recorded(function, *arguments))
    code = script.page().code
    (call,) = code.shown.values()
    lines = (ROOT / code.sources[call.source]["file"]).read_text().splitlines()

    def by_text(by_number):
        return {lines[number - 1].partition("  #")[0].strip(): each for number, each in by_number.items()}

    return by_text(call.values), by_text(call.rounds or {})


def drain(items):
    while True:
        item = items.pop()
        if item is None:
            return
        double = 2 * item
        items.append(None if double else 0)


def test_a_value_and_a_return_of_different_rounds_are_told_apart(monkeypatch):
    monkeypatch.setattr(calls, "_recorded_file", lambda path, _: __file__ if path == __file__ else "")
    values, rounds = shown(drain, [4])
    assert values == {}
    assert rounds["item = items.pop()"] == [("1", {"item": "4"}), ("2", {"item": "None"})]
    assert rounds["return"] == [("2", {})]
    assert rounds["double = 2 * item"] == [("1", {"double": "8"})]


def test_an_inner_loop_counts_from_one_in_each_round_of_the_outer_one():
    values, rounds = shown(fits, ["#", "error"], ["disk", "error"])
    assert values == {"counts = {0}": {"counts": "[0]"}}
    assert rounds["for part in pattern:"] == [("1", {"part": '"#"'}), ("2", {"part": '"error"'})]
    assert [name for name, _ in rounds["for count in counts:"]] == ["1.1", "2.1", "2.2", "2.3"]
    assert rounds["next_counts.update(range(count, len(words) + 1))"] == [("1.1", {})]
    assert rounds["next_counts.add(count + 1)"] == [("2.2", {})]


def test_a_loop_that_runs_once_names_no_round():
    values, rounds = shown(fits, ["disk"], ["disk"])
    assert (values["for part in pattern:"], rounds) == ({"part": '"disk"'}, {})


def test_a_long_loop_shows_its_first_rounds_and_its_last():
    _, rounds = shown(fits, list("abcdefgh"), list("abcdefgh"))
    assert [name for name, _ in rounds["for part in pattern:"]] == ["1", "2", "3", "… 4 more …", "8"]
