"""The functions that an application hands in, such as `key` and `user`, and what they return.

On an event loop they may be `async def`.  Elsewhere nothing can await them, and the log says so.
"""

import inspect
import logging
from collections.abc import Awaitable

type MaybeAwaitable[T] = T | Awaitable[T]

logger = logging.getLogger("ratelimit")


async def awaited[T](result: MaybeAwaitable[T]) -> T:
    """Return the result of a function that may be synchronous or asynchronous."""
    return await result if inspect.isawaitable(result) else result


def warn_if_async(**given: object) -> None:
    """Log a warning for each option that is a coroutine function, or an object that is called like one."""
    for name, function in given.items():
        if inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__):
            logger.warning("`%s` is asynchronous, but nothing awaits it here: give a plain function", name)


def key_text(caller: object) -> str:
    """Return the text under which `caller` is counted.  Raises TypeError if that is only a memory address."""
    text = str(caller)
    if " at 0x" in text and not isinstance(caller, str | bytes):
        # Each request may have a new object, and so would get a new count.
        raise TypeError(f"this {type(caller).__name__} has no text but its memory address: return a name or a number")
    return text
