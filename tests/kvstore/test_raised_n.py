"""When N rises, the new owners are empty.  Reads find the keys all the same, and other buckets do not pay for that."""

import asyncio

import pytest

from chaos.kv.simulated_cluster import BUCKET
from kvstore.keys import prefix_of
from tests.kvstore.rig import NO_TREES, simulated

SHOP = prefix_of(b"shop")
CARTS = prefix_of(b"shop", b"carts")
KEYS = 60


async def change(rig, prefix, **changes):
    await rig.world.spawn("n1", rig.nodes["n1"].set_properties(prefix, changes, 3))


@pytest.mark.parametrize(
    "changes",
    [{"n_val": 3}, {"n_val": None}, {"n_val": None, "notfound_ok": None}],
    ids=["set", "reset", "reset of all properties"],
)
@simulated(NO_TREES, nodes=3)
async def test_empty_new_owners_do_not_outvote_the_old_one(rig, changes):
    await change(rig, BUCKET, n_val=1)
    await rig.fill(KEYS)
    await change(rig, BUCKET, **changes)
    assert [await rig.call("n2", "GET", key) for key in range(KEYS)] == [b"v"] * KEYS


@simulated(NO_TREES, nodes=3)
async def test_a_miss_waits_for_no_paused_owner_if_n_val_is_set_to_the_default(rig):
    await change(rig, BUCKET, n_val=3)
    await rig.do("pause", "n3", then=0)
    assert await asyncio.wait_for(rig.call("n1", "GET", "missing"), 0.1) is None  # in virtual time


# fmt: off
STORIES = {
    # the changes in their order, and then `notfound_ok` of CARTS
    "a new type has no keys":          ([(SHOP, {"n_val": 5})], True),
    "the type's N rises":              ([(SHOP, {"n_val": 1}), (SHOP, {"n_val": 2})], False),
    "a client writes `active` back":   ([(SHOP, {"n_val": 1}), (SHOP, {"n_val": 2, "active": True})], False),
    "the type returns to the default": ([(SHOP, {"n_val": 1}), (SHOP, {"n_val": None})], False),
    "the bucket exceeds its type":     ([(SHOP, {"n_val": 1}), (CARTS, {"n_val": "2"})], False),
    "the bucket stays below its type": ([(SHOP, {"n_val": 5}), (CARTS, {"n_val": 4})], True),
    "the bucket returns to its type":  ([(SHOP, {"n_val": 5}), (CARTS, {"n_val": 4}), (CARTS, {"n_val": None})], False),
    "a reset leaves N as it is":       ([(SHOP, {"n_val": 1}), (CARTS, {"n_val": 1}), (CARTS, {"n_val": None})], True),
    "the user chose for the old N":    ([(SHOP, {"notfound_ok": True}), (SHOP, {"n_val": 5})], False),
    "the user chooses with the new N": ([(SHOP, {"n_val": 1}), (SHOP, {"n_val": 2, "notfound_ok": True})], True),
    "the user chooses afterwards":     ([(SHOP, {"r": 1}), (SHOP, {"n_val": 5}), (SHOP, {"notfound_ok": True})], True),
}
# fmt: on


@pytest.mark.parametrize("story", STORIES)
@simulated(nodes=1)
async def test_only_a_change_that_raises_n_switches_notfound_ok_off(rig, story):
    steps, notfound_ok = STORIES[story]
    for prefix, changes in steps:
        await change(rig, prefix, **changes)
    assert rig.nodes["n1"].view.properties(CARTS)["notfound_ok"] is notfound_ok
