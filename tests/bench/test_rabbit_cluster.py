"""The benchmark of a cluster measures what it says; its own figures are not judged here."""

import pytest

from bench.rabbit import cluster

# No confirm arrives within this time, so the driver has to wait for the first one.
TINY = cluster.Size(rounds=1, seconds=0.0001, drained=200, idle_queues=3, limits=[500_000], bodies=[1000])


@pytest.mark.processes
def test_every_table_has_our_figures_and_a_full_cluster_blocks_its_publisher():
    rows = [[cell.strip() for cell in line.split("|")[1:-1]] for line in cluster.run(TINY, ["mini"]) if "|" in line]
    cells = {title: figures for title, *figures in rows}
    assert not [title for title in cluster.ROWS if cells[title][0] in ("0", "-")]
    assert len(cells["mini"]) == 2
    assert 200 < int(cells["0.5 MB of messages of 1,000 B"][0]) <= 600
