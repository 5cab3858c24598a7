"""The exercise `topic-match`: a topic exchange decides whether a binding's pattern matches a routing key."""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from random import Random
from typing import TYPE_CHECKING, NamedTuple

from chaos.frame import Violated
from minirabbit.client.channel import Channel
from minirabbit.routing import topics
from minirabbit.routing.routes import KINDS
from minirabbit.routing.topics import words_of
from simulation.world import World

from ..exercise import Arguments, Exercise, Real, Scene, Story
from .harness import real_channel, simulated_channel

if TYPE_CHECKING:
    from ..real_lab import RealLab


def fits(pattern: list[str], words: list[str]) -> bool:
    """Return whether the pattern of a binding matches the whole routing key of a message.

    Both are split at their dots already: the key eu.order.paid is ["eu", "order", "paid"].  In the pattern, "*" stands
    for exactly one word, and "#" for any number of words, even none.  Both may stand anywhere, and more than once.
    Any other part, also "eu*", matches only the same word, with the same capitals.  Your function may call itself.

    pattern   the parts of the binding's key; the list is empty for an empty binding key
    words     the words of the routing key; the list is empty for an empty key.  A word may be "", as in a..b
              In a key, "*" and "#" are ordinary words
    """
    raise NotImplementedError


HINTS = (
    "Look only at the first part of the pattern, and leave the rest to a recursive call.  What if the pattern is empty?",
    'You cannot know how many words a "#" takes: in `#.paid`, the key may have the word paid twice.  Try each number.',
    'For "#", ask whether the rest of the pattern fits words[0:], words[1:] and so on, up to the empty list.',
)


# The plain path


@contextmanager
def without_the_tree() -> Iterator[None]:
    """Let the topic exchanges that are created during a block ask `fits`.  The trie has its own copy of the rule."""
    tree = KINDS["topic"]
    KINDS["topic"] = topics.PlainTopicMatcher
    try:
        yield
    finally:
        KINDS["topic"] = tree


# The story


class Team(NamedTuple):
    """A team of the shop, whose queue has its name.  It must get the keys in `wanted`, and none of those in `others`."""

    name: str
    wish: str
    pattern: str
    wanted: tuple[str, ...]
    others: tuple[str, ...]


TEAMS = (
    Team(
        "packing",
        "the new orders of all regions",
        "*.order",
        ("eu.order",),
        ("eu.refund", "eu.order.cancelled", "test.eu.order", "order"),
    ),
    Team(
        "europe", "all that concerns Europe", "eu.#", ("eu.order", "eu.order.paid", "eu"), ("us.order", "europa.order")
    ),
    Team(
        "accounts",
        "all that ends with paid",
        "#.paid",
        ("eu.order.paid", "paid", "eu.paid.refund.paid"),
        ("eu.order", "eu.paid.late", "eu.unpaid"),
    ),
    Team(
        "support",
        "what has failed in Europe, with a reason",
        "eu.#.failed.*",
        ("eu.order.mail.failed.full", "eu.failed.timeout"),
        ("eu.order.failed", "eu.order.failed.card.again"),
    ),
)


async def bind(channel: Channel, team: Team) -> None:
    """Declare a team's queue, and bind it to an exchange of its own."""
    await channel.declare_exchange(team.name, "topic", durable=True)
    await channel.declare_queue(team.name, durable=True)
    await channel.bind(team.name, team.name, team.pattern)


async def serve(channel: Channel, team: Team, say: Callable[[str], None]) -> None:
    """Publish each key of a team.  Raises Violated if its queue misses a message, or gets one that is not for it."""
    say(f"The team `{team.name}` wants {team.wish}, and binds {team.pattern}")
    for key in (*team.wanted, *team.others):
        await channel.publish(b"", exchange=team.name, routing_key=key, mandatory=False)
        has_come = await channel.get(team.name, no_ack=True) is not None
        say(f"{key} is published and confirmed, and {'reaches' if has_come else 'does not reach'} the queue.")
        if has_come and key in team.others:
            raise Violated(f"The team `{team.name}` gets the message {key}, which is not meant for it.")
        if not has_come and key in team.wanted:
            raise Violated(f"The team `{team.name}` never gets the message {key}, and nobody sees an error.")


async def teams_subscribe(world: World, story: Story) -> None:
    """Let each team bind its pattern, and look into its queue."""
    async with simulated_channel(world) as channel:
        for team in TEAMS:
            story.lines.clear()  # the teams before this one have no part in its story
            await bind(channel, team)
            await serve(channel, team, story.turning_point)


# The cases


def judge(answer: bool, pattern: list[str], words: list[str]) -> str | None:
    """Return what is wrong with an answer, or None.  A regular expression decides, in which each word ends with a dot."""
    wildcards = {"*": r"[^.]*\.", "#": r"((?:[^.]*\.)*)"}
    expression = "".join(wildcards.get(part, re.escape(f"{part}.")) for part in pattern)
    found = re.fullmatch(expression, "".join(f"{word}." for word in words))
    if answer == bool(found):
        return None
    if found is None:
        return "They do not match: some word or some part of the pattern is always left over."
    taken = " and ".join(str(each.count(".")) for each in found.groups())
    return f"They match, if # takes {taken} word(s)." if taken else "They match, word by word."


CASES: dict[str, Arguments] = {
    title: (words_of(pattern), words_of(key))
    for title, pattern, key in (
        ("the same words", "eu.order", "eu.order"),
        ("other capitals", "eu.order", "EU.order"),
        ("both are empty", "", ""),
        ("only the pattern is empty", "", "eu"),
        ("# and an empty key", "#", ""),
        ("* and an empty key", "*", ""),
        ("* and an empty word", "a.*.b", "a..b"),
        ("# in the middle takes no word", "a.#.b", "a.b"),
        ("two # in a row", "#.#", "a"),
        ("# leaves a word for *", "#.*", "a.b"),
        ("# has no word to leave for *", "a.#.*", "a"),
        ("a star within a part", "eu*", "europe"),
        ("the key has a wildcard", "eu.order", "eu.*"),
        ("the key has # as a word", "#", "#.a"),
    )
}


def draw(random: Random) -> Arguments:
    """Return a random pattern and key over so few words that they often match."""
    return random.choices("ab*#", k=random.randint(0, 5)), random.choices("ab", k=random.randint(0, 6))


# Real processes


async def kill_after_binding(lab: RealLab) -> None:
    """Let the teams bind their queues, kill the broker, and publish through the bindings that it recovers."""
    async with real_channel(lab) as channel:
        for team in TEAMS:
            await bind(channel, team)
    await lab.do("kill", "rabbit")
    await lab.do("start", "rabbit")
    async with real_channel(lab) as channel:
        for team in TEAMS:
            await serve(channel, team, lab.say)


REAL = Real(
    "rabbit",
    kill_after_binding,
    to_try="amqp-consume -u amqp://127.0.0.1:{port} -e amq.topic -r 'eu.#' cat &\n"
    "amqp-publish -u amqp://127.0.0.1:{port} -e amq.topic -r eu.order.paid -b hello",
)

EXERCISE = Exercise(
    rule=topics.fits,
    blank=fits,
    examples=((["*", "order"], ["eu", "order"]), (["eu", "#"], ["eu"]), (["eu", "#"], ["us", "order"])),
    hints=HINTS,
    scenes=(Scene(teams_subscribe),),
    judge=judge,
    cases=CASES,
    draw=draw,
    real=REAL,
    plain_path=without_the_tree,
)
