"""ASGI middleware that runs an application once for each key, and gives every duplicate the same response.

    app = IdempotencyMiddleware(app, RedisStore(link), who=header("x-api-key"))

    receive   the body is read first, since it belongs to the fingerprint, and then given to the application in one piece
    send      the response is held back until it is whole and stored; one that grows too long, or is an event stream, is
              marked as executed and then passes through
    scope     gets the Execution under SCOPE_KEY, and has no extensions meanwhile: a file sent by the server itself, or
              early hints, would bypass the store

If a client hangs up, the application is not told.  It finishes, and its response is ready when the client retries.  If
the application raises, that counts as a 500.  Its work may be done by then, so a retry is told that the outcome is
unknown.  If it is cancelled, it has stopped halfway, and its lease runs out as after a crash.

Source: ASGI specification 3.0, "HTTP connection scope".
"""

import asyncio
from collections.abc import Awaitable, Callable, MutableMapping
from contextlib import suppress
from functools import partial
from random import Random
from typing import Any

from ..late_start import fail_the_start, in_a_loop
from .answer import Answer
from .execution import Execution
from .field import Request, Who
from .handler import Handler
from .policy import Policy
from .problems import RAISED, problem
from .store import Store

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
Application = Callable[[Scope, Receive, Send], Awaitable[None]]

SCOPE_KEY = "mini.idempotency"
DISCONNECT: Message = {"type": "http.disconnect"}
SHUTDOWN_S = 5.0
"""How long a shutdown waits for a store that lacks some responses."""


class IdempotencyMiddleware:
    """An ASGI application that makes another one idempotent.  See Handler for `who`, and Policy for the options."""

    def __init__(
        self, app: Application, store: Store, who: Who, policy: Policy | None = None, random: Random | None = None
    ) -> None:
        """Create the handler.  Raises TypeError; in a running loop, the lifespan's start fails instead."""
        self.app = app
        self._mistake: TypeError | None = None
        try:
            self.handler = Handler(store, who, policy, random)
        except TypeError as error:
            if not in_a_loop():
                raise
            self._mistake = error

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if self._mistake is not None:
            if scope["type"] != "lifespan":
                raise self._mistake.with_traceback(None)  # or its traceback would grow with each request
            await fail_the_start("IdempotencyMiddleware", self._mistake, receive, send)
        if scope["type"] == "lifespan":
            return await self.app(scope, partial(self._lifespan_event, receive), send)

        # Only a request with a guarded method and a valid key goes on.
        handler = self.handler
        if scope["type"] != "http" or scope["method"] not in handler.policy.methods:
            return await self.app(scope, receive, send)
        request = request_of(scope)
        if not handler.guards(request):
            return await self.app(scope, receive, send)
        key = handler.key(request)
        if isinstance(key, Answer):
            return await say(key, send)

        # The body is a part of the fingerprint, so it is read before the key is acquired.
        body = await whole_body(receive, handler.policy.request_bytes)
        if body is None:
            return await say(handler.too_large(), send)
        if isinstance(body, Gone):
            return None
        decision = await handler.acquire(request._replace(body=body), key)
        if isinstance(decision, Answer):
            return await say(decision, send)
        if decision is None:  # the store is down, and the policy fails open
            return await self.app(scope, once(body, receive), send)
        return await Answering(decision, send, handler.policy).run(self.app, scope, body)

    async def _lifespan_event(self, receive: Receive) -> Message:
        """Return the next event.  A shutdown first waits for unstored responses, as the application may close the store."""
        event = await receive()
        if event["type"] == "lifespan.shutdown":
            await self.handler.finish(SHUTDOWN_S)
        return event


class Answering:
    """The application's side of one execution: its `receive` and `send`."""

    def __init__(self, execution: Execution, send: Send, policy: Policy) -> None:
        self._execution = execution
        self._send = send
        self._policy = policy
        self._start: Message = {}  # the application's http.response.start, which is held back
        self._pieces: list[bytes] = []
        self._size = 0
        self._passing = False  # marked as executed, and no longer held back
        self._over = asyncio.Event()  # set when the response is complete
        self._sent = asyncio.Event()  # set when its last `send` has ended, too

    async def run(self, app: Application, scope: Scope, body: bytes) -> None:
        """Call the application.  Depending on how it ends, complete, release or abandon the key."""
        execution = self._execution

        # The scope is not copied, since an outer middleware may read what the application adds to it, such as the route.
        extensions = scope.get("extensions", {})
        scope[SCOPE_KEY] = execution
        scope["extensions"] = {}
        try:
            await app(scope, once(body, self._until_over), self._take)
        except Exception:
            await self._failed()
            raise
        except BaseException:  # such as a cancellation
            if not self._over.is_set():
                execution.abandon()
            raise
        finally:
            scope["extensions"] = extensions
        if not self._over.is_set():
            await self._failed()

    async def _failed(self) -> None:
        """Handle an application that raised or returned without a response.  Do nothing if it has already answered."""
        if self._over.is_set() or self._passing:
            return
        await self._execution.complete(problem(RAISED, self._policy.documentation))  # the server sends its own 500

    async def _until_over(self) -> Message:
        """Report a disconnect only once the response is sent, since an application that hears of one stops sending."""
        await self._sent.wait()
        return DISCONNECT

    async def _end_with(self, last_send: Awaitable[None]) -> None:
        """Mark the response as complete, and send its end."""
        self._over.set()
        try:
            await last_send
        finally:
            self._sent.set()

    async def _take(self, message: Message) -> None:
        """Handle a message that the application sends.  Drop it if a response is complete, its own or a successor's."""
        if self._over.is_set():
            return
        if message["type"] == "http.response.start":
            headers = list(message.get("headers", ()))  # ASGI allows a generator, which can be read only once
            self._start = {**message, "headers": headers}
            return
        if message["type"] != "http.response.body":
            return
        whole = not message.get("more_body", False)
        if self._passing:
            if whole:
                await self._end_with(self._send(message))
            else:
                await self._send(message)
            return
        self._pieces.append(message.get("body", b""))
        self._size += len(self._pieces[-1])
        if whole:
            await self._complete()
        elif self._size > self._policy.answer_bytes or self._is_event_stream():
            await self._pass_on()

    def _head(self) -> list[tuple[bytes, bytes]]:
        return [(bytes(name).lower(), bytes(value)) for name, value in self._start.get("headers", ())]

    def _is_event_stream(self) -> bool:
        return any(name == b"content-type" and value.startswith(b"text/event-stream") for name, value in self._head())

    async def _complete(self) -> None:
        """Store the whole response, and only then send it."""
        response = Answer(self._start["status"], self._head(), b"".join(self._pieces))
        to_send = await self._execution.complete(response)
        await self._end_with(say(to_send, self._send))

    async def _pass_on(self) -> None:
        """Mark the request as executed without storing its body, and begin to stream the response."""
        response = Answer(self._start["status"], self._head(), None)
        to_send = await self._execution.complete(response)
        self._passing = True
        if to_send is not response:  # another worker has taken over
            await self._end_with(say(to_send, self._send))
            return
        await self._send(self._start)
        await self._send({"type": "http.response.body", "body": b"".join(self._pieces), "more_body": True})
        self._pieces.clear()


class Gone:
    """The client hung up before it had sent its whole request."""


def request_of(scope: Scope) -> Request:
    """Return the head of a request.  The target stays as it was sent, since different targets may decode alike."""
    path = scope.get("raw_path") or scope["path"].encode()
    query = scope.get("query_string", b"")
    target = path + b"?" + query if query else path
    return Request(
        scope["method"], target, list(scope["headers"]), user=user_of(scope), root=scope.get("root_path", "")
    )


def user_of(scope: Scope) -> str:
    """Return the user that Starlette has authenticated: its identity, or else its username, or ""."""
    user = scope.get("user")
    if user is None:
        return ""
    with suppress(NotImplementedError):
        if not getattr(user, "is_authenticated", True):  # all guests may have one name
            return ""
    for attribute in ("identity", "username"):
        with suppress(NotImplementedError):  # Starlette's classes raise this for a missing attribute
            if name := getattr(user, attribute, ""):
                return str(name)
    return ""


async def whole_body(receive: Receive, bytes_max: int) -> bytes | Gone | None:
    """Read and return the body.  Return None if it exceeds `bytes_max`, or Gone if the client hangs up."""
    pieces = []
    size = 0
    while True:
        message = await receive()
        if message["type"] == "http.disconnect":
            return Gone()
        pieces.append(message.get("body", b""))
        size += len(pieces[-1])
        if size > bytes_max:
            return None
        if not message.get("more_body", False):
            return b"".join(pieces)


def once(body: bytes, then: Receive) -> Receive:
    """Return a `receive` that gives the body in one piece, and after that calls `then`."""
    given = False

    async def receive() -> Message:
        nonlocal given
        if given:
            return await then()
        given = True
        return {"type": "http.request", "body": body, "more_body": False}

    return receive


async def say(answer: Answer, send: Send) -> None:
    """Send a whole response."""
    await send({"type": "http.response.start", "status": answer.status, "headers": list(answer.headers)})
    await send({"type": "http.response.body", "body": answer.body or b"", "more_body": False})
