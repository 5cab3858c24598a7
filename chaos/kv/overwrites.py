"""The clients that use SET and GET, while the clocks of the nodes are days apart.

Each key has one client, so no two of its writes are concurrent.  The quorums are strict.  A GET must therefore return the
value of the last SET, whatever the timestamps say.  A SET without a reply may take effect at any time, so its key is left.
"""

import asyncio
from collections.abc import Callable
from itertools import count

from chaos.kv.checker import ACKNOWLEDGED, OPEN
from chaos.kv.clients import Workload
from chaos.violations import Severity, found_now

CLIENTS = 6


async def set_and_get(workload: Workload, is_done: Callable[[], bool], pause_s: float, violations: list[str]) -> None:
    """Write and read a key until `is_done()`.  Append a sentence to `violations` if a GET misses the last SET."""
    key = workload.new_key()
    last_value = None
    for number in count(1):
        if is_done():
            return
        value = b"s%d" % number
        outcome, _ = await workload.call(None, "SET", key, value)
        if outcome == ACKNOWLEDGED:
            last_value = value
        elif outcome == OPEN:
            key = workload.new_key()
            last_value = None

        outcome, found = await workload.call(None, "GET", key)
        if outcome == ACKNOWLEDGED and found != last_value:
            text = f"{key}: GET returns {found!r} after the SET of {last_value!r}"
            violations.append(found_now(text, Severity.LOST, "A GET misses the last acknowledged SET.", text))
            return
        await asyncio.sleep(pause_s)
