"""The exercise `token-bucket`: a limiter refills a caller's bucket, and decides one hit."""

from math import isclose
from random import Random

from chaos.frame import Violated
from ratelimit import Limit
from ratelimit.algorithms import plain
from simulation.world import World

from ..exercise import Arguments, Exercise, Scene, Story, Variant
from .harness import Caller, real_service
from .plain_path import plain_path


def take_token(tokens: float, elapsed_ms: int, tokens_per_ms: float, burst: int) -> tuple[bool, float]:
    """Decide one hit.  Return whether it is admitted, and how many tokens are in the bucket afterwards.

    A hit needs one whole token, and takes it.  A denied hit takes nothing.  The limiter stores your number after every
    hit, also after a denied one, and gives it back to you as `tokens` at the next hit.

    tokens          what the bucket held after the last hit, such as 0.25; the bucket of a new caller is full
    elapsed_ms      the time since that hit, admitted or denied; it is 0 or more
    tokens_per_ms   how fast tokens drip in; 0.0005 is one token in two seconds
    burst           the most that the bucket can hold; it is 1 or more
    """
    raise NotImplementedError


HINTS = (
    "First work out what is in the bucket now.  Only then decide the hit.",
    "A bucket overflows during a long pause.  And a part of a token is not enough for a hit, but it must not get lost.",
    "Add what has dripped in, and cap the sum at `burst`.  Return that sum if it is below 1, and else one token less.",
)
LIMIT = Limit(1, 2000, burst=3, algorithm="token_bucket")
OPENING = "The bucket holds 3 tokens, and gains one in 2 s."


# The story


async def bursts(world: World, story: Story) -> None:
    """Let a caller empty its bucket, come back too early, and come back after a long pause."""
    anna = Caller(world, story, LIMIT)
    story.say(OPENING)
    await anna.sends(0, 3, 3, "her bucket was full")
    await anna.sends(1, 2, 0, "she had only half a token")
    await anna.sends(60, 8, 3, "her bucket holds only 3 tokens")


async def an_impatient_caller(world: World, story: Story) -> None:
    """Let a caller try again faster than tokens drip in."""
    anna = Caller(world, story, LIMIT)
    story.say(OPENING)
    await anna.sends(0, 3, 3, "her bucket was full")
    story.say("For the next 21 s, she tries again every 0.7 s.")
    admitted = sum([await anna.is_admitted(0.7 * step) for step in range(1, 31)])
    if admitted != 10:
        raise Violated(f"Anna got {admitted} requests through in 21 s, although 10 tokens dripped in.")


# The cases


def judge(answer: tuple[bool, float], tokens: float, elapsed_ms: int, tokens_per_ms: float, burst: int) -> str | None:
    """Return what is wrong with a decision, or None.  Tokens neither appear nor vanish, except by overflowing."""
    admitted, left = answer
    held = min(burst, tokens + elapsed_ms * tokens_per_ms)
    counted = left + admitted
    if admitted != (held >= 1) and (held == 1 or not isclose(held, 1)):  # very close to 1, floats may round either way
        if admitted and held >= 0 and isclose(counted, held, abs_tol=1e-6):
            return Variant("A known variant lets the bucket go into debt.  In this task, a hit needs a whole token.")
        return f"The bucket holds {held:g} tokens at this moment, and a hit needs 1."
    if not isclose(counted, held, abs_tol=1e-6):
        taken = "This hit takes 1" if admitted else "A denied hit takes none"
        return f"The bucket holds {held:g} tokens at this moment.  {taken}, so {left:g} cannot be left."
    return None


CASES = {
    "a new caller": (3.0, 0, 0.0005, 3),
    "an empty bucket": (0.0, 0, 0.0005, 3),
    "exactly one token": (1.0, 0, 0.0005, 3),
    "half a token has dripped in": (0.0, 1000, 0.0005, 3),
    "tiny parts must add up over many hits": (0.0, 1, 0.00001, 3),
    "two parts make a token": (0.75, 1000, 0.0005, 3),
    "a pause of a day": (1.0, 86_400_000, 0.0005, 3),
    "a bucket for one token": (0.0, 5000, 0.0005, 1),
    "many tokens in a millisecond": (0.0, 2, 4.0, 100),
}


def draw(random: Random) -> Arguments:
    """Return a random bucket, and the time since its last hit."""
    burst = random.randint(1, 5)
    return random.randint(0, 4 * burst) / 4, 50 * random.randint(0, 40), random.choice((0.0005, 0.001, 0.004)), burst


EXERCISE = Exercise(
    rule=plain.take_token,
    blank=take_token,
    examples=((1.0, 1000, 0.0005, 3), (0.25, 0, 0.0005, 3)),
    hints=HINTS,
    scenes=(Scene(bursts), Scene(an_impatient_caller)),
    judge=judge,
    cases=CASES,
    draw=draw,
    real=real_service("token_bucket"),
    plain_path=plain_path,
)
