"""The experiments of Sentinel's view do what their texts promise."""

import re

from redis import Redis

from lab import control
from tests.page.visitor import (
    POSITIVE,
    counter,
    expect,
    expect_nothing_lost,
    leading_node,
    node,
    press,
    red,
    restore,
    run_both_rounds,
    run_experiment,
    start_traffic,
    unfold,
    visit,
)

SERVERS = ("redis-ha",)


def start_healthy(page):
    visit(page, "Sentinel")
    start_traffic(page)
    expect(page.get_by_text("hears its master")).to_have_count(3)
    expect(page.get_by_text("bytes as replica")).to_have_count(2)


def test_an_isolated_master_loses_less_if_it_demands_a_replica(page, lab):
    visit(page, "Sentinel")
    expect(unfold(page, "Isolate the master").locator("legend")).to_contain_text("It changes the whole server.")
    lost = run_both_rounds(page, "Isolate the master")
    assert lost["0"] > lost["1"] > 0
    assert red(page, "During", "0", "master (isolated)")[0] > 0
    assert red(page, "After", "0", "acknowledged") == [lost["0"]]
    assert red(page, "After", "0", "ha-") == [0, 0, 0]
    press(page, "Live view")

    # The count agrees with the timeline and with the new master, and the setting is back on all servers.
    last = control.ask(lab.folder / "data", "traffic", "status")["traffic"]["round"]
    servers = {name: Redis("127.0.0.1", row["port"], protocol=2) for name, row in lab.rows().items() if "ha-" in name}
    assert sum(count for _, count in last["figures"]["lost_at"]) == lost["1"]
    kept = servers[leading_node(page)].hlen(f"{last['data']}:orders")
    assert kept - (last["figures"]["acknowledged"] - lost["1"]) in (0, 1)  # the last order may have had no reply
    for server in servers.values():
        with server:
            found = server.config_get("min-replicas-*") | server.config_get("rewrite-skips")
        assert found == {"min-replicas-to-write": "0", "min-replicas-max-lag": "10", "rewrite-skips": ""}


def test_the_sentinels_replace_a_killed_master_and_it_returns_as_a_replica(page):
    start_healthy(page)
    (killed,) = run_experiment(page, "Kill the master")
    expect(node(page, killed, "killed")).to_be_visible()
    assert leading_node(page) != killed
    expect(page.locator(".picture").get_by_text("voted for").first).to_be_visible()
    restore(page)
    expect(node(page, killed, "replica")).to_be_visible()


def test_the_master_to_kill_is_the_one_that_most_sentinels_name(page, lab):
    def target(*named):
        """Return the node that the experiment kills, if ha-1 and ha-2 both call themselves the master."""
        masters = [{"address": rows[name]["address"], "role": "master"} for name in ("ha-1", "ha-2")]
        sentinels = [{"role": "sentinel", "master": rows[name]["address"]} for name in named]
        script = "async (status) => (await import('./views/redis-ha.js')).experiments(status)[0].action.name"
        return page.evaluate(script, {"nodes": masters + sentinels})

    rows = lab.rows()
    expect(node(page, "ha-1")).to_be_visible()
    assert target("ha-1", "ha-2", "ha-2") == "ha-2"
    assert target("ha-1", "ha-2") is None
    assert target() is None


def test_a_loss_shows_in_the_counter_and_the_timeline_without_a_press_of_check(page, lab):
    start_healthy(page)
    expect_nothing_lost(page)
    master = leading_node(page)
    assert lab.act("cut", master)
    expect(page.locator(".node.leads")).to_have_count(2)
    expect(page.get_by_role("alert")).to_contain_text("Two servers call themselves the master")
    expect(page.locator(".verdict")).not_to_contain_text("lost nothing")
    restore(page)
    expect(counter(page, "lost")).to_have_text(POSITIVE)
    expect(page.locator(".verdict")).to_contain_text("The steady traffic lost writes")
    expect(page.locator(".rates .lost")).to_have_attribute("d", re.compile("^M"))


def test_the_view_says_that_one_sentinel_is_no_majority(page, lab):
    visit(page, "Sentinel")
    assert lab.act("kill", "sentinel-1", "sentinel-2")
    expect(page.get_by_role("alert")).to_contain_text("No majority of the sentinels")
