"""The claims of the lessons of chapter 3."""

import asyncio
import re
from contextlib import closing

import pytest
from click.testing import CliRunner

from chaos.lb.simulated import balancer_on
from chaos.lb.wire import read_body, read_head
from cli.main import main
from lb.balancing import ALGORITHMS
from mini_infra.learn.lessons.lb import balancing, breaker, cache
from mini_infra.learn.pages import FOLDER
from simulation.world import World
from tests.lb.cache.cached import get, is_hit, response, start
from tests.lb.rig import now, simulated
from tests.learn.played import pictures_of


@pytest.mark.heavy
def test_only_algorithms_that_look_at_the_load_avoid_a_slow_backend():
    shares, p99 = pictures_of("balancing")
    assert p99.values.keys() == ALGORITHMS.keys()
    best_blind_ms = min(p99.values[name] for name in balancing.BLIND)
    too_slow = [name for name, ms in p99.values.items() if name not in balancing.BLIND and 5 * ms >= best_blind_ms]
    assert not too_slow, (
        f"{too_slow} do not avoid the slow backend five times as well as all of BLIND in learn/lessons/lb/balancing.py: "
        "name an algorithm there if it does not look at the load, and run `python -m learn.lessons balancing`"
    )
    while_slow = {name: sum(curve[11 - balancing.FIRST_SECOND :][:3]) / 3 for name, curve in shares.curves.items()}
    assert while_slow["least_response_time"] < while_slow["least_connections"] < while_slow["round_robin"] / 2


def test_balancing_draws_the_algorithms_that_are_named(tmp_path):
    result = CliRunner().invoke(main, ["learn", "balancing", "maglev", "--step", "--svg", str(tmp_path)])
    assert "maglev: " in result.output and "ip_hash" not in result.output
    assert {file.name for file in tmp_path.iterdir()} == {"maglev.svg", "balancing.svg", "balancing-2.svg"}


def test_a_breaker_limits_the_errors_and_retries_hide_the_rest():
    (strips,) = pictures_of("breaker")
    rows = strips.rows
    assert re.fullmatch("c+(o+h){2,}c+", rows["circuit"])
    assert {got for got, state in zip(rows["breaker"], rows["circuit"], strict=True) if state == "o"} == {"a"}
    waits = [len(each) for each in re.findall("o+", rows["circuit"])]
    assert waits == sorted(set(waits))
    assert rows["no breaker"].count("X") == rows["health of b"].count("s") / 2 > rows["breaker"].count("X")
    assert rows["breaker"].count("X") == breaker.FAILURES + rows["circuit"].count("h") - 1
    assert "X" not in rows["+ retries"]


@pytest.mark.heavy
def test_a_small_cache_and_a_short_lifetime_bring_many_hits_under_a_skewed_load():
    sizes, lifetimes = pictures_of("cache")
    assert all(abs(rate - share) < 0.03 for rate, share in zip(sizes.curves["even"], cache.SHARES, strict=True))
    assert sizes.curves["skewed"][1] > 4 * cache.SHARES[1]
    rates = list(lifetimes.values.values())
    assert rates == sorted(set(rates)) and rates[2] > rates[-1] / 2


@simulated
async def test_the_whole_balancer_has_the_same_hits_as_the_parts_that_the_lesson_uses(rig, monkeypatch):
    urls, size, hits = cache.requests("skewed")[:80], int(8.5 * cache.PAGE_BYTES), []
    monkeypatch.setattr(cache, "RATE", 0.93)  # so no request comes just when its page goes stale
    await start(rig, response("Cache-Control: max-age=8", bytes(cache.PAGE_BYTES)), cache=f"{{ size = {size} }}")
    began = now()
    for number, url in enumerate(urls):
        await asyncio.sleep(began + number / cache.RATE - now())
        hits.append(is_hit(await get(rig, target=url.decode().removeprefix("shop"))))
    assert hits == [age is not None for age in cache.play(urls, size, lifetime=8)]
    assert any(hits)


def test_the_stranglers_file_sends_the_orders_of_all_users_to_the_new_service_and_all_else_to_the_old_one():
    (content,) = re.findall(r"```toml\n(.*?)```", (FOLDER / "3-lb.md").read_text(), re.S)
    hosts = {'"127.0.0.1:8001"': '"old:80"', '"127.0.0.1:8002"': '"orders:80"', "8080": '"lb:80"'}
    content = re.sub("|".join(hosts), lambda address: hosts[address[0]], content)

    async def ask(path):
        reader, writer = await asyncio.open_connection("lb", 80)
        with closing(writer):
            writer.write(b"GET %b HTTP/1.1\r\nHost: shop\r\n\r\n" % path)
            return await read_body(reader, (await read_head(reader))[1])

    async def balance(host):
        await balancer_on(host, lambda: content).start()
        await asyncio.Event().wait()

    async def scenario(world):
        for name, program in {"old": breaker.backend, "orders": breaker.backend, "lb": balance}.items():
            world.start(name, program)
        await asyncio.sleep(1)
        paths = (b"/orders", b"/orders/7", b"/", b"/users/7")
        return [[await world.spawn(user, ask(path)) for path in paths] for user in ("ann", "bob", "eve")]

    assert World(1).run(scenario) == [[b"orders", b"orders", b"old", b"old"]] * 3
