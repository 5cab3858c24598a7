"""Reporting a mistake in a middleware's setup when the server starts, instead of at each request.

Starlette and FastAPI build a middleware only when the server is already starting.  The server takes an exception at
that point to mean "this application has no lifespan".  It starts anyway, and answers 500 to everything.  So a
middleware that is built in a running loop keeps its mistake, and fails the lifespan's startup with it:

    ERROR:    RateLimitMiddleware: rules.toml, line 3: rules.a.limit: 'lots' is not a limit
    ERROR:    Application startup failed. Exiting.

Without a running loop the mistake is raised at once.  Source: ASGI specification 3.0, "Lifespan protocol".
"""

import asyncio
from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any, NoReturn

Message = MutableMapping[str, Any]


def in_a_loop() -> bool:
    """Return whether an event loop is running in this thread."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


async def fail_the_start(
    name: str, mistake: Exception, receive: Callable[[], Awaitable[Message]], send: Callable[[Message], Awaitable[None]]
) -> NoReturn:
    """Answer the lifespan's startup with a failure, so that the server does not start.  Then raise `mistake`."""
    await receive()  # lifespan.startup
    await send({"type": "lifespan.startup.failed", "message": f"{name}: {mistake}"})
    raise mistake  # Starlette's TestClient ignores the message, and would hang without an exception
