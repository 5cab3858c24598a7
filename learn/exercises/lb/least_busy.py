"""The exercise `least-busy`: the balancer chooses a backend by the loads of all."""

import asyncio
from collections import Counter
from random import Random

from chaos.frame import Violated
from lb.balancing import algorithm
from simulation.world import World
from tooling.processes.lb import LB_TOML

from ...lessons.lb import balancing_harness
from ..exercise import Arguments, Exercise, Function, Real, Scene, Score, Story
from .harness import REPORT_S, Shop
from .real import backend_is_slow


def least_busy(loads: list[float], last: int) -> int:
    """Return the index of the backend that gets the next request, from 0 to `len(loads) - 1`.

    Many answers are right, if they keep two rules.  A backend that is busier than every other one gets no request.  And
    backends that share the lowest load, call after call, all get a part: if three tie in 60 calls, each gets at least 5.  A
    score then shows how long the clients wait with your rule, and with ours.

    loads   the load of each healthy backend, such as its number of unanswered requests; there is at least one
    last    the index that the previous call has returned, or -1 at first.  It may be beyond the end of `loads`, if a
            backend has died since.  You need not use it: the module `random` is allowed too
    """
    raise NotImplementedError


HINTS = (
    "In a quiet pool, each request is answered before the next one comes.  What are the loads then, in every call?",
    "Collect the indexes that have the lowest load.  Then choose among them by round robin, or at random.",
    "For round robin, search from the index after `last` to the end, and then from 0.  Take the first with the lowest load.",
)


# The story

ALGORITHM = 'algorithm = "least_connections"'
REQUESTS = 60


async def must_share(shop: Shop, story: Story, idle: str) -> None:
    """Send requests one after the other.  Raises Violated if one waits, or if one of the `idle` backends gets too few."""
    answered = Counter[str]()
    for _ in range(REQUESTS):
        response = await shop.get()
        if response.seconds > 1:
            story.say(f"One of them goes to {response.backend}, and waits behind the report.")
            raise Violated(f"A client has waited {response.seconds:.0f} s for a page, although a backend was idle.")
        answered[response.backend] += 1
    if min(answered[name] for name in idle) < REQUESTS / len(idle) / 4:
        shares = ", ".join(f"{answered[name]} from {name}" for name in idle)
        story.say(f"{', '.join(idle)} share the lowest load in each call, but your function prefers some of them.")
        raise Violated(f"The clients have got their pages unevenly from backends that were all idle: {shares}.")


async def quiet_pool(world: World, story: Story) -> None:
    """Send requests so slowly that all loads are 0 in each call."""
    shop = Shop(world, "abc", ALGORITHM)
    await asyncio.sleep(0.1)
    story.say("The backends a, b and c are equally fast, and have nothing to do.")
    story.turning_point(f"Clients ask for {REQUESTS} pages, one after the other.")
    await must_share(shop, story, "abc")


async def one_is_busy(world: World, story: Story) -> None:
    """Keep one backend busy with a long request, first beside two idle ones, and then beside one."""
    shop = Shop(world, "abc", ALGORITHM)
    await asyncio.sleep(0.1)
    report = asyncio.create_task(shop.get("/report"))
    await asyncio.sleep(0.1)
    busy = shop.reporter
    idle = "abc".replace(shop.reporter, "")
    story.say("Each of the backends a, b and c works on one request at a time.")
    story.say(f"A client asks for a report, which keeps backend {busy} busy for {REPORT_S:g} s.")
    story.turning_point(f"Other clients ask for {REQUESTS} quick pages, one after the other.")
    await must_share(shop, story, idle)
    world.kill(idle[1])
    story.turning_point(f"That goes well.  Then {idle[1]} is killed, and the clients ask for more pages.")
    await must_share(shop, story, idle[0])
    await report


# The cases


def judge(answer: int, loads: list[float], last: int) -> str | None:
    """Return what is wrong with one choice, or None."""
    if not 0 <= answer < len(loads):
        return f"The index must be from 0 to {len(loads) - 1}."
    if len(loads) > 1 and loads[answer] > max(loads[:answer] + loads[answer + 1 :]):
        return f"That backend has the load {loads[answer]:g}, so it is busier than every other one."
    return None


CASES = {
    "the first call": ([0, 0, 0], -1),
    "there is one backend, and it is busy": ([5], 0),
    "the next in turn is the busiest": ([1, 4, 1], 0),
    "the last choice is still the best": ([0, 3], 0),
    "the last choice was the last backend": ([2, 0, 0], 2),
    "backends have died since the last call": ([1, 0], 4),
    "no backend is idle": ([7, 9, 8], 0),
    "all loads are high": ([5000, 2000], 1),
    "the loads are no whole numbers": ([0.75, 0.25], 1),
}


def draw(random: Random) -> Arguments:
    """Return the loads of up to six backends, and a last choice."""
    return [random.randint(0, 4) for _ in range(random.randint(1, 6))], random.randint(-1, 6)


def series(choose: Function) -> str | None:
    """Return how a series of calls starves one of the backends that tie, or None.  It tries pools of up to six."""
    random = Random(1)
    for size in sorted([2, 3, 4, 5, 6] * 10):
        tied = random.sample(range(size), random.randint(2, size))
        lowest = random.choice((0, 1, 2.5, 40))
        loads = [lowest if index in tied else lowest + random.randint(1, 5) for index in range(size)]
        counts = [0] * size
        last = -1
        for _ in range(REQUESTS * size):  # enough calls that a random rule does not fail by chance
            chosen = choose(loads, last)
            if complaint := judge(chosen, loads, last):
                return f"least_busy({loads}, {last}) returned {chosen}.  {complaint}"
            counts[chosen] += 1
            last = chosen
        if counts[starved := min(tied, key=counts.__getitem__)] < REQUESTS / 4:
            return (
                f"In {sum(counts)} calls with the loads {loads}, the backends got {counts} requests.  "
                f"The one at index {starved} starves, although it shares the lowest load."
            )
    return None


def p99_ms() -> float:
    """Return the p99 in the scene of `mini learn balancing` in which one backend dies, and another one is slow."""
    return balancing_harness.play("least_connections", balancing_harness.SCENES[-1], seed=1).p99_ms


EXERCISE = Exercise(
    rule=algorithm.least_busy,
    blank=least_busy,
    examples=(([3, 0, 2], 0),),
    hints=HINTS,
    scenes=(Scene(quiet_pool), Scene(one_is_busy)),
    judge=judge,
    series=series,
    cases=CASES,
    draw=draw,
    real=Real(
        "lb",
        backend_is_slow,
        files={"lb/lb.toml": LB_TOML.replace('algorithm = "round_robin"', ALGORITHM)},
        to_try="curl localhost:{port} localhost:{port} localhost:{port}\nmini lb status",
    ),
    score=Score("The p99 beside a slow backend (less is better)", p99_ms, "{:.0f} ms"),
)
