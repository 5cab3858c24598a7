"""The exercise `sliding-window`: a limiter estimates the hits of the last period from two counts."""

from fractions import Fraction
from random import Random

from ratelimit import Limit
from ratelimit.algorithms import plain
from simulation.world import World

from ..exercise import Arguments, Exercise, Scene, Story, Variant
from .harness import Caller, real_service
from .plain_path import plain_path


def count_hit(previous: int, current: int, last_ms: int, now_ms: int, rate: int, per_ms: int) -> tuple[bool, int, int]:
    """Decide one hit.  Return whether it is admitted, and then the new `previous` and `current`.

    Windows begin at 0, `per_ms`, 2 * `per_ms` and so on.  Estimate the hits of the last `per_ms`: all hits of the
    present window, plus a part of those in the window before it.  If 25 % of the present window is over, that part is 75 %.
    Do not round.  Admit the hit if the estimate, with this hit, is at most `rate`.  Only admitted hits are counted.

    The limiter stores your counts after every hit, also after a denied one.  So return those that are true at `now_ms`.

    current    the admitted hits in the window that `last_ms` lies in; 0 for a new caller
    previous   those in the window just before that one; 0 for a new caller
    last_ms    the time of the last hit, admitted or denied; it is `now_ms` or any time before
    now_ms     the time of this hit
    rate       how many hits a period of `per_ms` may have; it is 1 or more
    """
    raise NotImplementedError


HINTS = (
    "`time // per_ms` is the number of a window, and `time % per_ms` says how much of it is over.",
    "First bring the counts up to date.  There are three cases: the same window as `last_ms`, the next one, or a later one.",
    "When a window begins, the one before it counts fully.  Its share falls evenly, and is 0 at the end of the window.",
)
LIMIT = Limit(10, 60_000, algorithm="sliding_window_counter")
OPENING = "The limit is 10 a minute.  Windows begin at 0:00, 1:00 and so on."


# The story


async def around_the_edge(world: World, story: Story) -> None:
    """Let a caller use its limit at the end of a window, and come back twice in the next one."""
    anna = Caller(world, story, LIMIT)
    story.say(OPENING)
    await anna.sends(59, 11, 10, "that is her limit")
    await anna.sends(63, 10, 0, "she used up her limit 4 s before")
    await anna.sends(105, 10, 7, "her old hits count as 2.5")


async def a_long_pause(world: World, story: Story) -> None:
    """Let a caller use its limit, and come back some windows later."""
    anna = Caller(world, story, LIMIT)
    story.say(OPENING)
    await anna.sends(30, 10, 10, "that is her limit")
    await anna.sends(123, 11, 10, "her last hit was 93 s ago")


# The cases


def judge(
    answer: tuple[bool, int, int], previous: int, current: int, last_ms: int, now_ms: int, rate: int, per_ms: int
) -> str | None:
    """Return what is wrong with a decision and its counts, or None."""
    admitted, *counts = answer
    hits_in = {last_ms // per_ms - 1: previous, last_ms // per_ms: current}
    window = now_ms // per_ms
    before = hits_in.get(window - 1, 0)
    present = hits_in.get(window, 0)
    share = Fraction((window + 1) * per_ms - now_ms, per_ms)
    estimate = before * share + present + 1
    may_round = estimate == rate and before > 0 and share.denominator.bit_count() > 1  # no float is exactly this share
    leaves_hit_out = admitted and rate < estimate < rate + 1
    counts_denied_hit = not admitted and counts == [before, present + 1]
    if admitted != (estimate <= rate) and not may_round and not leaves_hit_out:
        return f"With this hit, the estimate for the last period is {float(estimate):g}.  The limit is {rate}."
    if counts_denied_hit:
        return Variant("A known variant counts denied hits too.  This task counts only admitted hits.")
    if counts != [before, present + admitted]:
        return f"The counts are wrong.  The window of `now_ms` has {present + admitted} hits, and the one before it {before}."
    if leaves_hit_out:
        return Variant(
            "A common variant admits while the estimate without this hit is below the limit.  This task adds the hit "
            f"first, and {float(estimate):g} is more than {rate}."
        )
    return None


CASES = {
    "a new caller": (0, 0, 5000, 5000, 10, 60_000),
    "the last hit that fits": (0, 9, 5000, 6000, 10, 60_000),
    "the estimate is exactly the limit": (8, 3, 70_000, 75_000, 10, 60_000),
    "the estimate is a quarter too high": (7, 4, 70_000, 75_000, 10, 60_000),
    "the first moment of the next window": (3, 10, 59_999, 60_000, 10, 60_000),
    "the last moment of the next window": (3, 10, 0, 119_999, 10, 60_000),
    "one window had no hit": (3, 10, 59_999, 120_000, 10, 60_000),
    "a limit of one": (0, 1, 100, 1500, 1, 1000),
}


def draw(random: Random) -> Arguments:
    """Return random counts, and a hit that comes up to three windows after the last one."""
    rate = random.randint(1, 9)
    last_ms = 125 * random.randint(8, 24)
    now_ms = last_ms + 125 * random.randint(0, random.choice((4, 24)))
    return random.randint(0, rate), random.randint(0, rate), last_ms, now_ms, rate, 1000


EXERCISE = Exercise(
    rule=plain.count_hit,
    blank=count_hit,
    examples=((8, 2, 70_000, 75_000, 10, 60_000), (8, 2, 70_000, 130_000, 10, 60_000)),
    hints=HINTS,
    scenes=(Scene(around_the_edge), Scene(a_long_pause)),
    judge=judge,
    cases=CASES,
    draw=draw,
    real=real_service("sliding_window_counter"),
    plain_path=plain_path,
)
