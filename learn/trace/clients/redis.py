"""The clients of the traces of chapter 1."""

import asyncio

from chaos.redis import wire as resp

from .traced_lab import HOST, Lab


async def _call(lab: Lab, node: str, command: str) -> None:
    client = resp.Client(await asyncio.open_connection(HOST, lab.ports[node]))
    await client.call(*command.split())
    await client.close()


async def redis(lab: Lab) -> None:
    lab.begin()
    await _call(lab, "redis", "SET greeting hello")


async def redis_snapshot(lab: Lab) -> None:
    await _call(lab, "redis", "SET greeting hello")
    lab.begin()
    await _call(lab, "redis", "SAVE")
    await _call(lab, "redis", "BGSAVE")
    await lab.written("logs/redis.log", b"dump.rdb in the background")


async def redis_expiry(lab: Lab) -> None:
    lab.begin()
    await _call(lab, "redis", "SET code 4711 PX 500")
    await asyncio.sleep(2)  # the periodic cycle should find the key before the GET does
    await _call(lab, "redis", "GET code")


async def redis_failover(lab: Lab) -> None:
    await _call(lab, "ha-1", "SET stock 7")
    await _call(lab, "ha-1", "WAIT 2 0")
    await asyncio.sleep(2)  # the sentinels find each other through the master, with a hello every two seconds
    lab.begin()
    await _call(lab, "ha-1", "GET stock")
    lab.do("cut", "ha-1")
    await _call(lab, "ha-1", "SET stock 6")
    promoted = await lab.event("promoted")
    await _call(lab, promoted.node, "GET stock")
