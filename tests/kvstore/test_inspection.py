"""`mini kv status`, `inspect`, `ring` and `stats` on real nodes, of which one is frozen and one is dead."""

import json

import pytest

from tests.terminal import Terminal
from tests.waiting import until
from tooling.processes.kv import Cluster
from tooling.status.kv import locate, read


@pytest.mark.processes
def test_hints_siblings_and_trees_that_differ_can_be_seen(tmp_path):
    def screen(line, on):
        ports = ",".join(str(cluster.ports[name].http) for name in on)
        shown = Terminal()(f"kv {line} --node {ports}")
        assert "--json" in line or max(map(len, shown.splitlines()), default=0) <= 80
        return shown

    options = ["--hint-interval=0", "--anti-entropy-interval=0", "--allow-mult", "--failure-timeout=1"]
    with Cluster(tmp_path, 4, options) as cluster:
        addresses = [f"127.0.0.1:{ports.http}" for ports in cluster.ports.values()]
        place = locate(addresses, "carts", "ann", timeout_s=30)
        (a, b, c), (d,), everyone = place["owners"], place["fallbacks"], list(cluster.ports)
        assert (a, b, c, d, int(place["position"] * 1024)) == (*[n["name"] for n in place["nodes"]], place["partition"])

        # An owner misses two writes, and a fallback takes them.
        cluster.children[c].kill()
        until(lambda: all(c not in cluster.stats(name)["up"] for name in (a, b, d)))
        screen("put carts ann milk --w=3", on=[a])
        screen(f"put carts ann \x1b{'x' * 99} --w=3", on=[b])
        assert screen("ring carts ann", on=[a]).splitlines()[2:] == [
            f"{c}  owner of partition {place['partition']}, but {a} cannot reach it",
            f"{d}  fallback for partition {place['partition']}, in place of {c}",
        ]
        one, two = ("abcd"[everyone.index(name)] for name in (a, b))
        shown = " ".join(screen("inspect carts ann", on=everyone).split())
        assert f"{a} {b} ({d}) {' '.join(sorted([f'{one}:1', f'{two}:2']))}" in shown
        for told in (f"{one}:1 'milk'", f"{two}:2 '\\x1bxx", "of 100 bytes", f"{c} - no answer", f"{one} is {a}"):
            assert told in shown
        assert f"{d} stands in for {c}" in shown
        assert f"{d} up 1 1 for {c} - {c}" in " ".join(screen("status", on=everyone).split())

        # The owner is back, and nothing has repaired it.
        cluster.children[c].start()
        cluster.wait_formed()
        differing = json.loads(screen("status --json", on=everyone))["differing"]
        assert {(*pair["nodes"], *pair["partitions"]) for pair in differing} == {
            (*sorted([name, c]), place["partition"]) for name in (a, b)
        }
        screen("repair", on=[a])
        assert "trees of the nodes that answer are equal" in screen("status", on=everyone)
        assert json.loads(screen("stats --json", on=everyone))[d]["hints_delivered"] == 1
        assert len(screen("stats", on=everyone).splitlines()) < 23

        # A frozen node is given up, and so is a port of another kind.
        cluster.children[a].pause()
        nodes = read([*addresses, f"127.0.0.1:{cluster.ports[b].resp}"], timeout_s=1)["nodes"]
        assert [node["name"] for node in nodes if not node["answers"]] == [a]
    assert (read(addresses)["ring"], locate(addresses, "carts", "ann")) == (None, None)
