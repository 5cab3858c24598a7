"""The arguments of `redis.call` as a request.  A command takes only strings, so each number becomes its text."""

import math
from collections.abc import Iterable
from functools import lru_cache
from typing import Any

from miniredis.errors import RedisError
from miniredis.numbers import format_float

EXACT_MAX = 2**62
"""An integer above this is printed as a double."""


def request_of(words: Iterable[Any]) -> list[bytes]:
    """Return the request that the Lua values `words` spell.  Raises RedisError if one is neither a string nor a number."""
    return [word if type(word) is bytes else _text_of(word) for word in words]


@lru_cache(maxsize=256, typed=True)  # scripts pass the same few numbers again and again, such as 0 or the time
def _text_of(number: Any) -> bytes:
    if type(number) is int and -EXACT_MAX <= number <= EXACT_MAX:
        return b"%d" % number
    if type(number) is int or type(number) is float:
        if math.isnan(number) and math.copysign(1, number) < 0:
            return b"-nan"
        return format_float(float(number))
    raise RedisError("ERR Lua redis lib command arguments must be strings or integers")
