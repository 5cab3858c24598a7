"""A story: what clients say, line by line, and what the broker answers to each line.

    == A message that is returned keeps its place                   a title begins a story, in a virtual host of its own

    a1 queue.declare(queue='jobs')                                  connection a, channel 1
        a1 queue.declare_ok(queue='jobs', message_count=0, consumer_count=0)

Lines at the margin are written by a person.  The indented ones are RabbitMQ's answers, and record.py writes them.  A line can
also be an order to the world around the clients:

    a1 basic.ack(delivery_tag=1) + basic.publish(...)               several in one piece; none of them may have an answer
    wait 100                                                        milliseconds pass
    a connect(user='bob', capabilities={})                          how connection `a` logs in; otherwise as guest
    a send(b'AMQP...')                                              bytes as they are
    a hang_up()                                                     the socket closes without a word
    broker policy(name='short', pattern='^q', definition={...})     what an operator does

Answers of one step are ordered by channel, since a broker may serve its channels in any order.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

from tests.golden.rabbit.client import Client, Confirms, Heard, Link
from tests.golden.rabbit.spelling import read_arguments, spell

STORIES = Path(__file__).parent / "stories"
STEP = re.compile(r"(\w*?)(\d*) ([a-z_.]+)\((.*)\)")
MADE_UP = re.compile(r"(amq\.gen|amq\.ctag|amq\.rabbitmq\.reply-to)[-.]([\w+/=.-]{16,})")
"""Names that a broker makes up."""
NOW = re.compile(r"timestamp\(1[6-9]\d{8}\)")
LINE = "    "


class World(Protocol):
    """A broker and the machine around it."""

    def begin(self) -> str:
        """Make a virtual host in which nothing was declared.  Returns its name."""
        ...

    def connect(self) -> Link: ...

    def settle(self, clients: list[Client]) -> None:
        """Return when the broker has done all that follows from what it was told."""
        ...

    def wait(self, milliseconds: int) -> None: ...

    def order(self, name: str, given: dict[str, Any]) -> None:
        """What an operator does: policy, drop_policy, user, permission, topic_permission, restart."""
        ...


@dataclass
class Line:
    """One line that a person wrote, and the answers that are recorded below it."""

    text: str
    answers: list[str] = field(default_factory=list)

    @property
    def is_one_off(self) -> bool:
        return bool(self.text) and not self.text.startswith(("#", "=="))


@dataclass
class Story:
    """The lines from one title to the next."""

    title: str
    lines: list[Line]


def read_stories(path: Path) -> list[Story]:
    """All stories of a file; the text before the first title is a story without steps."""
    stories = [Story("", [])]
    for text in path.read_text().split("\n")[:-1]:
        if text.startswith(LINE):
            stories[-1].lines[-1].answers.append(text[len(LINE) :])
            continue
        if text.startswith("== "):
            stories.append(Story(text[3:], []))
        stories[-1].lines.append(Line(text))
    return stories


def lines_of(stories: list[Story]) -> list[str]:
    """The stories as the lines of their file."""
    return [
        text for story in stories for line in story.lines for text in (line.text, *(LINE + a for a in line.answers))
    ]


def write_stories(path: Path, stories: list[Story]) -> None:
    path.write_text("\n".join(lines_of(stories)) + "\n")


class Names:
    """What a broker made up, numbered in the order of appearance: `amq.gen-1`."""

    def __init__(self) -> None:
        self.known: dict[str, str] = {}

    def hide(self, text: str, vhost: str) -> str:
        """An answer with the numbered names, and with `/` for its virtual host."""
        text = re.sub(rf"(vhost \\?'?){re.escape(vhost)}", r"\1/", text)

        def numbered(found: re.Match[str]) -> str:
            whole, start = found[0], found[1]
            if whole not in self.known:
                count = sum(name.startswith(start) for name in self.known)
                self.known[whole] = f"{start}-{count + 1}"
            return self.known[whole]

        return NOW.sub("timestamp('now')", MADE_UP.sub(numbered, text))

    def reveal(self, text: str) -> str:
        """A request with the names that this broker made up."""
        for made_up, name in reversed(self.known.items()):
            text = re.sub(re.escape(name) + r"(?!\d)", lambda _, to=made_up: to, text)  # type: ignore[misc]
        return text


def play(story: Story, world: World) -> Iterator[tuple[Line, list[str]]]:
    """Tell a story to a broker.  Each step's line comes back with this broker's answers."""
    vhost, names = world.begin(), Names()
    clients: dict[str, Client] = {}
    try:
        for line in story.lines:
            if line.is_one_off:
                heard = take_step(names.reveal(line.text), world, vhost, clients)
                yield line, [names.hide(text, vhost) for text in heard]
    finally:
        for client in clients.values():
            client.hang_up()


def take_step(text: str, world: World, vhost: str, clients: dict[str, Client]) -> list[str]:
    """One line of a story.  Returns what all clients heard then."""
    if text.startswith("wait "):
        world.wait(int(text.removeprefix("wait ")))
        return listen(world, clients)
    if ") + " in text:
        who, *methods = re.split(r" (?:\+ )?(?=[a-z_]+\.[a-z_]+\()", text)
        found = [STEP.fullmatch(f"x {method}") for method in methods]
        client = clients.setdefault(who[:-1], Client(who[:-1], world.connect, vhost))
        client.say_together(int(who[-1]), [(each[3], read_arguments(each[4])) for each in found if each])
        return listen(world, clients)
    parts = STEP.fullmatch(text)
    assert parts, f"not a step: {text}"
    who, channel, name, given = (
        parts[1],
        int(parts[2] or 0),
        parts[3],
        read_arguments(parts[4]) if parts[3] != "send" else {},
    )
    if who == "broker":
        world.order(name, {"vhost": vhost} | given)
        return listen(world, clients)
    client = clients.setdefault(who, Client(who, world.connect, vhost))
    if name == "connect":
        client.log_in(**given)
    elif name == "send":
        client.send(eval(parts[4], {"__builtins__": {}}))
    elif name == "hang_up":
        client.hang_up()
    else:
        client.say(channel, name, given)
    return listen(world, clients)


def listen(world: World, clients: dict[str, Client]) -> list[str]:
    """What has come to each client, by connection and channel."""
    world.settle(list(clients.values()))
    out = []
    for name, client in sorted(clients.items()):
        confirms = dict(client.confirms)
        heard = client.listen()
        for channel in sorted({each.channel for each in heard}):
            mine = [each for each in heard if each.channel == channel]
            start = f"{name}{channel}"
            out += [f"{start} {text}" for text in describe(mine, confirms.get(channel))]
    return out


def describe(heard: list[Heard], confirms: Confirms | None) -> list[str]:
    """The methods of one channel as text, with all confirms at their end."""
    out, settled = [], {"basic.ack": list[int](), "basic.nack": list[int]()}
    for each in heard:
        if each.name in settled and confirms is not None:
            settled[each.name] += confirms.settle(each.given["delivery_tag"], bool(each.given["multiple"]))
            continue
        if each.name == "basic.return_" and any(settled.values()):
            out.append("A MESSAGE WAS CONFIRMED BEFORE IT WAS RETURNED")
        out.append(spell(each.name, each.given))
    for name, said in (("basic.ack", "confirmed"), ("basic.nack", "refused")):
        if settled[name]:
            out.append(f"{said} {' '.join(map(str, sorted(settled[name])))}")
    return out
