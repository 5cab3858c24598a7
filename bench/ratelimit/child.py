"""One measurement of `mini bench ratelimit`, in a process of its own: a job as JSON in, figures as JSON out.

The clock starts after a warm-up, and after the garbage of the set-up is gone.
"""

import asyncio
import gc
import inspect
import json
import os
import sys
import time
from collections.abc import Callable, Iterable
from itertools import repeat
from random import Random
from typing import Any

from serving.system import memory_bytes

WARM_UP = 2_000
BATCH = 64


def private_bytes() -> int:
    """Return the bytes of memory that this process shares with no other."""
    return memory_bytes(os.getpid(), "Private")


def seconds(call: Callable[[str], object], keys: Iterable[str]) -> float:
    began = time.perf_counter()
    for key in keys:
        call(key)
    return time.perf_counter() - began


def one_key(hit: Callable[[str], object], job: dict[str, Any]) -> dict[str, float]:
    seconds(hit, repeat("user:1", WARM_UP))
    gc.collect()
    return {"rate": job["hits"] / seconds(hit, repeat("user:1", job["hits"]))}


def many_keys(hit: Callable[[str], object], job: dict[str, Any]) -> dict[str, float]:
    """Hit every key twice.  The first pass fills the tables and measures memory, and the second is timed."""
    seconds(hit, repeat("user:x", WARM_UP))
    order = list(range(job["keys"]))
    Random(1).shuffle(order)
    gc.collect()
    before = private_bytes()
    for number in order:
        hit(f"user:{number:07d}")  # the key's text is part of what a key costs
    gc.collect()
    grown = private_bytes() - before
    keys = [f"user:{number:07d}" for number in order]
    return {"rate": len(keys) / seconds(hit, keys), "bytes_a_key": grown / len(keys)}


def in_turn(hit: Callable[[str], object], job: dict[str, Any]) -> dict[str, float]:
    keys = [f"{job['who']}:{number % 100}" for number in range(job["hits"])]
    seconds(hit, keys[:WARM_UP])
    cpu_before = time.process_time()
    elapsed = seconds(hit, keys)
    cpu_s = time.process_time() - cpu_before
    return {"rate": len(keys) / elapsed, "cpu_us": 1e6 * cpu_s / len(keys)}


def callers(hit: Callable[[str], Any], job: dict[str, Any]) -> dict[str, float]:
    async def caller(number: int, hits: int) -> None:
        for turn in range(hits):
            await hit(f"{job['who']}:{(number + turn) % 100}")

    async def all_of_them(hits: int) -> float:
        began = time.perf_counter()
        await asyncio.gather(*(caller(number, hits // job["callers"]) for number in range(job["callers"])))
        return time.perf_counter() - began

    async def measured() -> float:
        await all_of_them(min(WARM_UP, job["hits"]))
        return await all_of_them(job["hits"])

    return {"rate": job["hits"] / run(measured())}


def batches(hit_each: Callable[[list[str]], Any], job: dict[str, Any]) -> dict[str, float]:
    async def all_of_them(batches: int) -> float:
        began = time.perf_counter()
        for _ in range(batches):
            await hit_each([f"{job['who']}:{number}" for number in range(BATCH)])
        return time.perf_counter() - began

    async def measured() -> float:
        await all_of_them(WARM_UP // BATCH)
        return await all_of_them(job["hits"] // BATCH)

    return {"rate": job["hits"] // BATCH * BATCH / run(measured())}


def attack(hit: Callable[[str], Any], job: dict[str, Any]) -> dict[str, float]:
    """Exhaust the limits of some keys (the debtors), and flood the table with new keys.  The debtors should stay denied."""
    debtors = [f"debtor:{number}" for number in range(100)]
    for debtor in debtors:
        while hit(debtor).allowed:
            pass
    before = private_bytes()
    began = time.perf_counter()
    slowest = 0.0
    for number in range(job["keys"]):
        key = f"attacker:{number}"
        if number % 1000:
            hit(key)
        else:
            at = time.perf_counter()
            hit(key)
            slowest = max(slowest, time.perf_counter() - at)
    rate = job["keys"] / (time.perf_counter() - began)
    return {
        "rate": rate, "keys": job["keys"], "grown_bytes": private_bytes() - before, "slowest_us": slowest * 1e6,
        "debtors_still_denied": sum(not hit(debtor).allowed for debtor in debtors), "debtors": len(debtors),
    }  # fmt: skip


def requests(app: Callable[..., Any], job: dict[str, Any]) -> dict[str, float]:
    """Measure the requests per second of an ASGI application, without a server around it."""
    scope = {
        "type": "http", "method": "GET", "path": "/orders/7", "raw_path": b"/orders/7", "query_string": b"",
        "headers": [(b"host", b"example.test"), (b"accept", b"*/*"), (b"user-agent", b"bench")],
        "client": ("127.0.0.1", 40000), "server": ("127.0.0.1", 80), "scheme": "http", "http_version": "1.1",
    }  # fmt: skip

    async def receive() -> dict[str, Any]:
        return {"type": "http.request", "body": b"", "more_body": False}

    async def send(message: dict[str, Any]) -> None:
        pass

    async def ask(hits: int) -> float:
        began = time.perf_counter()
        for _ in range(hits):
            await app(dict(scope), receive, send)
        return time.perf_counter() - began

    async def measured() -> float:
        await ask(WARM_UP)
        return min([await ask(job["hits"] // 5) for _ in range(5)]) * 5

    return {"rate": job["hits"] / run(measured())}


def run(coroutine: Any) -> Any:
    """Run a coroutine, on uvloop if it is installed.  Every contestant gets the same kind of loop."""
    try:
        import uvloop
    except ImportError:
        return asyncio.run(coroutine)
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        return runner.run(coroutine)


JOBS: dict[str, Callable[..., dict[str, float]]] = {
    "one_key": one_key, "many_keys": many_keys, "in_turn": in_turn, "callers": callers, "batches": batches,
    "attack": attack, "requests": requests,
}  # fmt: skip
ON_A_LOOP = {"callers": "hit", "batches": "hit_each"}
"""The jobs that run on an event loop, each with the function that its set-up defines."""


def main() -> None:
    job = json.load(sys.stdin)
    names: dict[str, Any] = {"LIMIT": job["limit"][0], "SECONDS": job["limit"][1], "REDIS": job.get("redis")}
    if job["job"] in ON_A_LOOP:
        made: dict[str, Any] = {}

        async def hit(argument: object) -> object:
            """Run the set-up at the first call, because connections belong to the loop on which they are created."""
            if not made:
                exec(job["setup"], names)
                made["hit"] = names[ON_A_LOOP[job["job"]]]
            result = made["hit"](argument)
            return await result if inspect.isawaitable(result) else result

        figures = JOBS[job["job"]](hit, job)
    else:
        exec(job["setup"], names)
        figures = JOBS[job["job"]](names["app"] if job["job"] == "requests" else names["hit"], job)
    json.dump(figures, sys.stdout)


if __name__ == "__main__":
    main()
