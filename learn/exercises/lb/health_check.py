"""The exercise `health-check`: the results of its probes decide whether a backend gets requests."""

from itertools import takewhile
from random import Random

from chaos.frame import Violated
from lb.health import checks
from simulation.world import World

from ..exercise import Arguments, Exercise, Real, Scene, Story
from .harness import Shop
from .real import backend_falls_silent


def is_up(was_up: bool, results: list[bool], fall: int, rise: int) -> bool:
    """Return whether a backend is up, now that the result of another probe has come.

    A backend that is up goes down when its latest `fall` probes have all failed.  A backend that is down comes up when its
    latest `rise` probes have all passed.  Otherwise it stays as it was.

    was_up       whether the backend was up before the newest probe
    results      the latest probes, with the newest one last: True has passed, and False has failed.  There is at least one.
                 Soon after the start there are fewer than `fall` or `rise`, which is too few for a change
    fall, rise   each is 1 or more
    """
    raise NotImplementedError


HINTS = (
    "There are two cases, by `was_up`.  Each needs only one of `fall` and `rise`.",
    "Only the end of the list counts.  `results[-3:]` is the latest three results, or all of them if there are fewer.",
    "One failure in a list of one is not three failures in a row.  So look at the length of the slice too.",
)


# The story

CHECK = 'check = { path = "/health", fall = 3, rise = 2 }'
SETTINGS = "The balancer has fall=3 and rise=2."


async def probes_are_lost(world: World, story: Story) -> None:
    """Let the only backend fail some probes, but never three in a row.  It serves its pages all the time."""
    shop = Shop(world, "a", CHECK, scripted="a")
    story.say(f"{SETTINGS}  It has only one backend.")
    story.say("That backend is healthy, but some of its probes get lost.")
    for passes in (False, True, False, False, True, False):
        story.turning_point(f"A probe {'passes' if passes else 'fails'}.")
        await shop.probe("a", passes)
        if (status := (await shop.get()).status) != 200:
            raise Violated(f"A client has got {status}, although the backend was healthy all the time.")


async def backend_is_sick(world: World, story: Story) -> None:
    """Let a backend fail, pass single probes by luck, and recover just before the other one dies."""
    shop = Shop(world, "ab", CHECK, scripted="b")
    story.say(f"{SETTINGS}  Its backends a and b are healthy.")
    for _ in range(4):
        await shop.probe("b", True)

    async def must_be_served(why: str) -> None:
        for response in [await shop.get() for _ in range(4)]:
            if response.status != 200:
                raise Violated(f"A client has got {response.status} from {response.backend or 'the balancer'}, {why}.")

    shop.sick.add("b")
    story.turning_point("b loses its database, and answers all with 500.  Three probes fail.")
    for _ in range(3):
        await shop.probe("b", False)
    await must_be_served("which had failed three probes in a row")
    for passes in (True, False, True, False):
        story.turning_point("A probe passes by luck, but b is still unhealthy." if passes else "A probe fails.")
        await shop.probe("b", passes)
        await must_be_served("which is unhealthy, and has not passed two probes in a row")

    shop.sick.clear()
    story.turning_point("b recovers, and two probes pass.  Then a is killed.")
    for _ in range(2):
        await shop.probe("b", True)
    world.kill("a")
    await must_be_served("although b has recovered")


# The cases


def judge(answer: bool, was_up: bool, results: list[bool], fall: int, rise: int) -> str | None:
    """Return what is wrong with an opinion about a backend, or None."""
    in_a_row = len(list(takewhile(lambda passed: passed != was_up, reversed(results))))
    what, setting, needed = ("failure(s)", "fall", fall) if was_up else ("pass(es)", "rise", rise)
    if (answer != was_up) == (in_a_row >= needed):
        return None
    right = ("go" if answer == was_up else "stay") + (" down" if answer else " up")
    return (
        f"The results end with {in_a_row} {what} in a row, and `{setting}` is {needed}.  So the backend must {right}."
    )


CASES = {
    "all probes pass": (True, [True, True, True], 3, 2),
    "one probe is lost": (True, [True, True, False], 3, 2),
    "the very first probe is lost": (True, [False], 3, 2),
    "just enough probes have failed": (True, [True, False, False, False], 3, 2),
    "the failures are not in a row": (True, [False, False, True, False], 3, 2),
    "the failures are long ago": (True, [False, False, False, True, True, True], 3, 2),
    "a dead backend stays dead": (False, [False, False, False, False], 3, 2),
    "one probe passes by luck": (False, [False, False, False, True], 3, 2),
    "just enough probes have passed": (False, [False, False, False, True, True], 3, 2),
    "there are fewer results than `rise`": (False, [True, True], 1, 3),
    "one failure is enough": (True, [False], 1, 1),
    "one pass is enough": (False, [False, True], 1, 1),
}


def draw(random: Random) -> Arguments:
    """Return the arguments after a random run of probes."""
    fall = random.randint(1, 4)
    rise = random.randint(1, 4)
    share = random.random()
    results = [random.random() < share for _ in range(random.randint(1, 10))]
    was_up = True
    for count in range(1, len(results)):
        was_up = checks.is_up(was_up, results[:count], fall, rise)
    return was_up, results, fall, rise


EXERCISE = Exercise(
    rule=checks.is_up,
    blank=is_up,
    examples=(CASES["one probe is lost"], CASES["just enough probes have failed"]),
    hints=HINTS,
    scenes=(Scene(probes_are_lost), Scene(backend_is_sick)),
    judge=judge,
    cases=CASES,
    draw=draw,
    real=Real("lb", backend_falls_silent, to_try="curl localhost:{port}\nmini lb status"),
)
