"""The events that nodes log."""

import logging
import re
from asyncio import sleep
from collections import Counter

import pytest

from kvstore.summaries import Summaries
from tests.kvstore.rig import NO_HINTS, NO_TREES, simulated


@pytest.fixture
def events(caplog):
    """Return a function that returns the kind and the text of each event since its last call."""
    caplog.set_level(logging.INFO, "kvstore")

    def new():
        found = [(record.event, record.getMessage()) for record in caplog.records if hasattr(record, "event")]
        caplog.clear()
        return found

    return new


@pytest.mark.heavy
@simulated(NO_TREES)
async def test_each_step_of_a_network_partition_is_logged(rig, events):
    assert sorted(text[:2] for kind, text in events() if kind == "joined") == ["n2", "n3", "n4", "n5"]
    a, b, c, d, e = rig.order()
    rig.world.network.partition([a, d], [b, c, e])
    await sleep(10)
    told = events()
    assert {kind for kind, _ in told} == {"suspected", "down"}
    assert {text.split()[2] for kind, text in told if kind == "down"} == {a, b, c, d, e}
    assert ", even via n" in told[0][1]

    await rig.call(a, "KV.PUT", "k", "left")
    await rig.call(b, "KV.PUT", "k", "right")
    await sleep(1)
    assert [text for _, text in events()] == [
        f"{a} left hints of 1 write on {d}, since it cannot reach {' and '.join(sorted([b, c]))} (redis/k)",
        f"{b} left hints of 1 write on {e}, since it cannot reach {a} (redis/k)",
    ]

    rig.world.network.heal()
    await sleep(15)
    tellers = {kind: set() for kind in ("refuted", "up", "siblings", "hint delivered")}
    for kind, text in events():
        tellers[kind].add(text[:2])
    assert tellers["refuted"] == tellers["up"] == {a, b, c, d, e}
    assert (tellers["siblings"], tellers["hint delivered"]) == ({a, b, c}, {d, e})


@pytest.mark.heavy
@simulated(NO_TREES, NO_HINTS, nodes=3)
async def test_a_flood_of_repairs_is_a_few_lines_whose_counts_add_up(rig, events):
    await rig.do("kill", "n3", then=10)
    await rig.fill(300)
    await rig.do("start", "n3", then=10)
    events()
    for key in range(100):
        await rig.call("n1", "KV.GET", key, "R", 3)
    await rig.repair()
    await sleep(5)
    told, sums = events(), Counter()
    for kind, text in told:
        sums[kind] += int(re.search(r"repaired (\d+)", text)[1])
    assert (sums, len(told)) == ({"read repair": 100, "repaired": 200}, 4)


@pytest.mark.heavy
@simulated(nodes=4)
async def test_a_leave_and_a_removal_are_logged_once(rig, events):
    await rig.do("leave", "n4", then=10)
    await rig.do("kill", "n3")
    await rig.do("remove", "n3")
    assert [event for event in events() if event[0] in ("left", "removed")] == [
        ("left", "n4 has left the ring, and has handed over its keys"),
        ("removed", "n1 has removed n3 from the ring"),
    ]


def test_pauses_grow_during_a_flood_and_a_key_stays_text(events, caplog):
    summaries = Summaries("n1")
    for second in (*range(100), 200):
        summaries.tick(second if second < 200 else 150)
        summaries.tick(second)
        summaries.note("kind", "{node} did {count} thing{s}", b"default\0b\0%s {x}\n\x1b")
    assert {record.filename for record in caplog.records} == {"test_events.py"}
    counts = ["1 thing (", *(f"{count} more things (such as " for count in (2, 10, 30, 30, 27)), "1 thing ("]
    assert [text for _, text in events()] == [f"n1 did {count}b/%s {{x}}\\n\\x1b)" for count in counts]
