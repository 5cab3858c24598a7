"""The safety rules of nano_ratelimit.py, and the journal that it has in common with two other files."""

import ast
import asyncio
from copy import deepcopy
from functools import partial
from random import Random

from tests.learn.nano.rules import FOLDER, fails_without, started

rule = partial(fails_without, "ratelimit")


@rule(
    window=("self.count >= LIMIT", "self.count > LIMIT"),
    log=("len(self.times) >= LIMIT", "len(self.times) > LIMIT"),
    overlap=("self.previous * overlap + ", ""),
    capacity=("min(LIMIT, self.tokens + earned)", "self.tokens + earned"),
    delay=("Decision(True, delay)", "Decision(True)"),
)
async def test_each_algorithm_keeps_its_bounds_and_names_the_exact_wait(nano, folder):
    bounds = {  # how many requests may pass within 1 s, and within 10 s
        "/fixed-window": (10, 10),
        "/sliding-window-log": (5, 5),
        "/sliding-window-counter": (5, 9),
        "/token-bucket": (5, 10),
        "/leaky-bucket": (1, 5),
    }
    for path, make in nano.ALGORITHMS.items():
        limiter, random, now, passed = make(), Random(1), 99.5, []
        for pause in [0.05] * 20 + random.choices([0.013, 0.7, 31], [30, 20, 1], k=200):
            decision = limiter.decide(now := now + pause)
            if decision.allowed:
                passed.append(now + decision.wait)
            else:
                retries = [deepcopy(limiter).decide(now + decision.wait + off).allowed for off in (-1e-6, 1e-6)]
                assert retries == [False, True], path
        for span, most in zip((0.999, 9.999), bounds[path], strict=True):
            assert 1 <= max(sum(start <= at < start + span for at in passed) for start in passed) <= most, path


@rule(rounding=("math.ceil(", "math.floor("))
async def test_a_client_that_obeys_retry_after_passes(nano, folder):
    ask = partial(nano.Shop(folder).handle, nano.Request("GET", "/sliding-window-log", {}, ""))
    assert [(await ask()).status for _ in range(6)] == [200] * 5 + [429]
    await asyncio.sleep(0.5)
    await asyncio.sleep(int((await ask()).headers["Retry-After"]))
    assert (await ask()).status == 200


@rule(
    lock=("if scoped_key in self.in_progress:", "if False:"),
    journal=("self.journal.append(order)", "pass"),
    comparison=('order["item"] != item', "False"),
    scope=("scoped_key = (caller, key)", 'scoped_key = ("ann", key)'),
)
async def test_a_key_places_one_order(nano, folder):
    shop = nano.Shop(folder)
    first, second = [await started(shop.order_once("ann", "k", "book")) for _ in range(2)]
    assert second.done() and second.result().status == 409
    order, shop = (await first).body, nano.Shop(folder)
    assert (await shop.order_once("ann", "k", "pen")).status == 422
    assert (await shop.order_once("bob", "k", "book")).body["number"] == 2
    assert (await shop.order_once("ann", "k", "book")).body == order


@rule(
    fsync=("os.fsync(file)", "pass"),
    flush=("file.flush()", "pass"),
    cut=("os.truncate(self.path, len(whole))", "pass"),
    folder=("os.fsync(folder)", "pass"),
)
async def test_the_journal_syncs_each_record_and_cuts_off_a_torn_one(nano, folder):
    (path := folder / "journal").write_text("1\n[2,")
    journal = nano.Journal(path)
    assert journal.recover() == [1]
    journal.append(3)
    assert (path.read_text(), nano.synced) == ("1\n3\n", ["folder", 4])


def test_all_three_journals_are_the_same():
    nodes = [node for path in FOLDER.glob("*.py") for node in ast.parse(path.read_text()).body]
    journals = [ast.dump(node) for node in nodes if getattr(node, "name", "") == "Journal"]
    assert journals == journals[:1] * 3
