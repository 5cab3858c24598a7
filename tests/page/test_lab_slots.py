"""The view of Redis Cluster follows a failover and a resharding."""

from types import SimpleNamespace

from tests.page.visitor import (
    expect,
    expect_more,
    expect_nothing_lost,
    node,
    restore,
    run_experiment,
    start_traffic,
    visit,
)
from tests.resharding import begin_move, finish_move

SERVERS = ("redis-cluster",)


def test_a_slot_moves_under_traffic_and_nothing_is_lost(page, lab):
    visit(page, "Redis Cluster")
    start_traffic(page)
    expect(page.get_by_text("redis-1: 0 to 5,460")).to_be_visible()
    source, target = (SimpleNamespace(**lab.rows()[name]) for name in ("redis-1", "redis-2"))
    begin_move(1584, source, target)  # the slot of the hash tag 3
    expect(page.get_by_text("slot 1,584 moves from redis-1 to redis-2")).to_be_visible()
    expect_more(page, "acknowledged", 25)
    finish_move(1584, source, target)
    expect(page.locator("[data-owner='redis-2'] rect")).to_have_count(2)
    expect_nothing_lost(page)


def test_a_replica_takes_over_the_slots_of_a_killed_master_which_returns_as_a_replica(page):
    visit(page, "Redis Cluster")
    start_traffic(page)
    expect(page.locator(".node.leads")).to_have_count(3)
    (killed,) = run_experiment(page, "Kill a master")
    expect(page.get_by_text("declared failed")).to_be_visible()
    expect(page.locator(f"[data-owner='{killed}'] rect")).to_have_count(0)
    expect(page.locator(".node.leads")).to_have_count(3)
    expect(page.locator(".events")).to_contain_text("in epoch")
    expect(page.locator("a[href$='#leader-epoch']")).to_have_count(0)  # that is Kafka's
    restore(page)
    expect(node(page, killed, "replica")).to_be_visible()
