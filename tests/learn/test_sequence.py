"""The sequence diagram that traces and failed builds share."""

import pytest

from mini_infra.learn.sequence import Arrow, Banner, Group, Note, draw


def test_no_text_becomes_markup():
    text = '"><script>'
    common = {"detail": text, "time": text, "id": text}
    rows = [Arrow(text, "b", text, **common), Note(text, text, **common), Banner(text, {text: text}, [(text, "b")])]
    assert "<script" not in draw([text, "b"], [Group(text, rows, **common)], text)


def test_a_lane_is_shaded_from_its_fault_until_it_is_healthy():
    note = Note("a", "works")
    rows = [note, Banner("killed", {"b": "dead"}), note, Banner("started", {"b": "healthy"}), note]
    assert ["seq-dead" in line for line in draw(["a", "b"], rows).splitlines()] == [False, True, True, False, False]


def test_an_unknown_lane_is_refused():
    with pytest.raises(ValueError):
        draw(["a"], [Note("b", "works")])
