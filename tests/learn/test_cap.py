"""The claims of the lesson `cap`, which which-one.md repeats."""

import re
from functools import partial

import pytest

from kvstore.network import peers
from mini_infra.learn.lessons.cap import split
from mini_infra.learn.lessons.cap.stores import Dynamo
from simulation.world import World
from tests.learn.played import pictures_of

# For each store: the writes of the minority during the split, its reads, and the reads of the majority.
CLAIMS = {
    "Redis with Sentinel": (r"L+", r"\+*s+", r"-+s+"),
    "Kafka, acks=1": (r"L+", r"s+", r"-+s+"),
    "Dynamo, sloppy quorum": (r"-*\++", r"[-+]*s+", r"[-+]*s+"),
    "Dynamo, strict quorum": (r"-+", r"-+", r"-*\++"),
    "RabbitMQ, quorum queue": (r"-+", r"-+", r"-*\++"),
    "Kafka, acks=all": (r"-+", r"\++s+", r"-+\++"),
}


@pytest.mark.heavy
def test_in_a_split_each_store_gives_up_the_minoritys_writes_or_fresh_reads():
    writes, reads = pictures_of("cap")
    assert len(writes.rows) == 2 * len(CLAIMS)
    for store, claims in CLAIMS.items():
        minority, majority = f"{store}: minority", f"{store}: majority"
        rows = writes.rows[majority], writes.rows[minority], reads.rows[minority], reads.rows[majority]
        for row, claim in zip(rows, (r"-*\++", *claims), strict=True):
            assert re.fullmatch(rf"\++ {claim}", row), store
    with_siblings = [label for label, note in writes.notes.items() if "2 siblings" in note]
    assert with_siblings == ["Dynamo, sloppy quorum: minority", "Dynamo, sloppy quorum: majority"]


@pytest.mark.heavy
def test_a_sloppy_quorum_fails_only_writes_whose_client_gives_up_before_a_fallback_is_asked(monkeypatch):
    monkeypatch.setattr(split, "TIMEOUT_S", 4 * peers.SLOW_AFTER_S)
    history = split.History()
    World(1).run(partial(split.split, store=Dynamo("R", "W"), history=history))
    assert set("".join(map(history.fate_of_writes, split.SIDES))) == {"+"}
