"""`mini learn breaker`: a backend answers with errors for a while, behind a whole balancer in the simulator."""

import asyncio
from collections.abc import Iterator
from contextlib import closing, suppress
from functools import partial

from chaos.lb.simulated import balancer_on
from chaos.lb.wire import BROKEN, message, read_body, read_head
from simulation.network import NetworkOptions
from simulation.world import Host, World

from ..picture import Part, Strips, Tone

REQUESTS = 48
PAUSE_S = 0.5
WORK_S = 0.1
SICK_FROM_S = 2
SICK_UNTIL_S = 12
FAILURES = 3
OPEN_S = 1.8
BREAKER = f"breaker = {{ failures = {FAILURES}, time = {OPEN_S} }}"
SETTINGS = {"no breaker": "", "breaker": BREAKER, "+ retries": f"{BREAKER}\nretry.status = 500"}
LB_TOML = """\
listeners = [{ listen = "lb:80", pool = "web" }]
[pools.web]
backends = ["a:80", "b:80"]
check.path = "/health"
"""
LEGEND: dict[str, tuple[Tone, str]] = {
    "s": ("orange", "b is sick"),
    ".": ("none", ""),
    "a": ("sky", "a has answered"),
    "b": ("blue", "b has answered"),
    "X": ("red", "the client got 500"),
    "c": ("green", "closed"),
    "o": ("grey", "open"),
    "h": ("purple", "half-open"),
}

OPENING = f"""\
A balancer sends a request every {PAUSE_S} s to the backends a and b in turn.  From
{SICK_FROM_S} s to {SICK_UNTIL_S} s, b is sick: it passes its health checks, but answers with 500.

The same requests are sent three times: without a circuit breaker, with one, and
with retries as well.  Here {FAILURES} failures in a row open the circuit for {OPEN_S} s.
Each column is one request.  The row "circuit" shows the state of b's breaker
in the second run, while that request is under way."""
CLOSING = """\
Without a breaker, every second request fails for as long as b is sick.
With one, the circuit opens after a few failures, and a gets all requests.  Now
and then it is half-open, and one request tries b.  Each failed trial doubles
the wait, so b stays out for a while after it has recovered.

The breaker limits the failures, but cannot hide them: a trial is a real user's
request.  A retry on the other backend hides them, if the request is idempotent."""


def is_sick(now: float) -> bool:
    """Return whether b is sick at this time."""
    return SICK_FROM_S <= now < SICK_UNTIL_S


async def backend(host: Host) -> None:
    """Answer each request with the name of the host."""

    async def converse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(*BROKEN):
            while True:
                (_, target, _), _ = await read_head(reader)
                fails = host.name == "b" and target != "/health" and is_sick(asyncio.get_running_loop().time())
                await asyncio.sleep(WORK_S)
                status = "500 Broken" if fails else "200 OK"
                writer.writelines(message(f"HTTP/1.1 {status}", {}, host.name.encode(), chunked=False))

    await (await asyncio.start_server(converse, None, 80)).serve_forever()


async def watch(world: World, settings: str) -> tuple[str, str]:
    """Send the requests.  Return two rows of letters: what the client has got, and the state of b's circuit."""
    for name in "ab":
        world.start(name, backend)
    started = asyncio.get_running_loop().create_future()

    async def balance(host: Host) -> None:
        server = balancer_on(host, lambda: LB_TOML + settings)
        await server.start()
        started.set_result(server.pools["web"].backends["b:80"].breaker)
        await asyncio.Event().wait()

    world.start("lb", balance)
    breaker = await started
    got = ""
    states = ""
    reader, writer = await asyncio.open_connection("lb", 80)
    for number in range(REQUESTS):
        await asyncio.sleep(number * PAUSE_S - world.loop.time())
        writer.write(b"GET / HTTP/1.1\r\nHost: shop\r\n\r\n")
        await asyncio.sleep(WORK_S / 2)
        states += breaker.state.value[0] if breaker else " "
        (_, status, _), fields = await read_head(reader)
        body = await read_body(reader, fields)
        got += body.decode() if status == "200" else "X"
    return got, states


def lesson() -> Iterator[Part]:
    """Play the same sickness under each of the settings."""
    yield OPENING
    rows = {"health of b": "".join("s" if is_sick(number * PAUSE_S) else "." for number in range(REQUESTS))}
    notes = {}
    for label, settings in SETTINGS.items():
        world = World(1, network=NetworkOptions(split=0.0))
        rows[label], states = world.run(partial(watch, settings=settings)) or ("", "")
        notes[label] = f"{rows[label].count('X')} errors"
        if settings == BREAKER:
            rows["circuit"] = states
    axis = [f"{REQUESTS * PAUSE_S * quarter / 4:g} s" for quarter in range(5)]
    yield Strips("What the client gets while b is sick", rows, LEGEND, axis, notes)
    yield CLOSING
