"""The property `expiration` of a message: its own time to live, in milliseconds, written as text."""

import re

from minirabbit.errors import PreconditionFailed
from minirabbit.queues.arguments import duration

NUMBER = re.compile(r"[+-]?[0-9]+")


def parse_expiration(text: str) -> int:
    """The milliseconds that an `expiration` stands for.  Raises PreconditionFailed with RabbitMQ's text."""
    number = NUMBER.match(text)
    if number is None:
        fault: str | None = "no_integer"
    elif number.end() < len(text):
        fault = f'{{leftover_string,"{text[number.end() :]}"}}'
    else:
        fault = duration(int(text))
    if fault is not None:
        raise PreconditionFailed(f"invalid expiration '{text}': {fault}")
    return int(text)
