"""A limit for one route of FastAPI or Starlette: it answers 429 by itself.

    search = RouteLimit("5/minute; 100/hour")

    @app.get("/search", dependencies=[Depends(search)])        FastAPI; `def` and `async def` alike
    def find(word: str): ...

    @search.around                                             Starlette: the endpoint is given the request
    async def find(request): ...

The key and the limit may be functions of the request: `key=lambda request: request.user.username`, and
`lambda request: "1000/hour" if request.user.pays else "10/hour"`.  A limit of None lets everything pass.

A denial raises TooManyRequests, which is a Starlette HTTPException.  `app.add_exception_handler` can give it another
response.  For rules that cover a whole application, see asgi.py.

FastAPI reads the annotations of `__call__`, so they must be classes here, not strings.
"""

import asyncio
import functools
import inspect
from collections.abc import Awaitable, Callable, Sequence
from functools import lru_cache
from typing import Any, TypeVar

from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response

from .decision import Ask, CostTooHigh, Decision
from .limit import Limit, LimitError
from .limiter import AsyncStore, Store, awaits, check_functions
from .matching.callers import short
from .matching.verdicts import strictness
from .matching.who import UNIX_SOCKET, Prefixes
from .responses.headers import HeaderWriter, Spoken, limit_prefix, policy_item, retry_after
from .stores.circuit_breaker import CircuitBreaker
from .stores.failing import Blind, GuardedStore, OnFailure
from .stores.memory import MemoryStore

Result = TypeVar("Result")
HowMuch = str | Limit | Sequence[Limit] | None


class TooManyRequests(HTTPException):
    """A 429, or a 503 if the store is down and the limit fails closed.  `limit` and `decision` say what was denied."""

    def __init__(self, status: int, limit: Limit, decision: Decision, headers: dict[str, str]) -> None:
        super().__init__(status, f"Ask again in {retry_after(decision)} s.", headers)
        self.limit, self.decision = limit, decision


def by_address(request: Request) -> str:
    """Return the client's IPv4 address, or its IPv6 network."""
    return PREFIXES.of(request.client.host if request.client else UNIX_SOCKET)


PREFIXES = Prefixes()


@lru_cache(maxsize=1000)
def limits_of(limit: HowMuch) -> tuple[Limit, ...]:
    """Return `limit` as a tuple of Limits.  Raises LimitError, TypeError."""
    if isinstance(limit, str):
        limits = Limit.parse_all(limit)
    else:
        limits = (limit,) if isinstance(limit, Limit) else tuple(limit or ())
    if not all(isinstance(one, Limit) for one in limits):
        raise TypeError(f"a limit is a text like '3 per minute', or a Limit, not {limit!r}")
    if len(set(limits)) < len(limits):
        raise LimitError(f"{limit!r} has the same limit twice")
    return limits


class RouteLimit:
    """A limit that routes depend on.

    limit       a text, a Limit, several Limits, or a function of the request that returns one of these, or None
    key         whom to count, as a function of the request
    name        routes of one name share their count; without it each route has its own
    store       keeps the state: a RedisStore, or by default a new MemoryStore
    on_failure  while the store is down: open, closed or local
    """

    def __init__(
        self,
        limit: HowMuch | Callable[[Request], HowMuch],
        *,
        key: Callable[[Request], object] = by_address,
        name: str = "",
        cost: int = 1,
        store: Store | AsyncStore | None = None,
        on_failure: OnFailure = "open",
    ) -> None:
        """Check the limit and set up the store.  Raises LimitError, TypeError, ValueError."""
        check_functions(key=key)
        self._how_much: Callable[[Request], HowMuch] = limit if callable(limit) else lambda _: limit
        if not callable(limit):
            limits_of(limit if isinstance(limit, str | Limit) else tuple(limit or ()))
        self._key, self._name, self._cost = key, name, cost
        self._headers = HeaderWriter()
        store = MemoryStore() if store is None else store
        if awaits(store) and not isinstance(store, GuardedStore):
            store = GuardedStore(store, breaker=CircuitBreaker(), on_failure=on_failure)  # type: ignore[arg-type]
        self.store: Any = store

    async def __call__(self, request: Request, response: Response) -> None:
        """Count the request; FastAPI calls this.  Raises TooManyRequests."""
        response.headers.update(await self.count(request))

    async def count(self, request: Request) -> dict[str, str]:
        """Count the request, and return the header fields that say what is left.  Raises TooManyRequests."""
        how_much = self._how_much(request)
        limits = limits_of(how_much if how_much is None or isinstance(how_much, str | Limit) else tuple(how_much))
        if not limits:
            return {}
        key = f"{{{short(str(self._key(request)))}}}:{self._name or route_of(request)}"
        try:
            result = self.store.hit([Ask(limit, key, self._cost) for limit in limits])
            decisions = await result if inspect.isawaitable(result) else result
        except CostTooHigh as error:
            raise HTTPException(400, str(error)) from None
        spoken = [
            Spoken(policy_item(str(limit), limit), limit_prefix(str(limit)), limit, decision)
            for limit, decision in zip(limits, decisions, strict=True)
        ]
        strictest = min(spoken, key=lambda one: strictness(one.decision))
        fields = {name.decode(): value.decode() for name, value in self._headers.fields(spoken, strictest)}
        if not strictest.decision.allowed:
            status = 503 if isinstance(strictest.decision, Blind) else 429
            raise TooManyRequests(status, strictest.limit, strictest.decision, fields)
        if delay_ms := max(decision.delay_ms for decision in decisions):  # a leaking bucket that is used as a queue
            await asyncio.sleep(delay_ms / 1000)
        return {} if isinstance(strictest.decision, Blind) else fields

    def around(self, endpoint: Callable[..., Awaitable[Result] | Result]) -> Callable[..., Awaitable[Result]]:
        """Decorate an endpoint that is given the request.  Raises TypeError for one that is not."""
        parameters = inspect.signature(endpoint).parameters.values()
        if not any(one.name == "request" or one.annotation in (Request, "Request") for one in parameters):
            name = getattr(endpoint, "__qualname__", endpoint)
            raise TypeError(f"{name} has no parameter `request`: add one, or let the route depend on the limit")
        runs: Any = (
            endpoint if inspect.iscoroutinefunction(endpoint) else functools.partial(run_in_threadpool, endpoint)
        )

        @functools.wraps(endpoint)
        async def limited(*args: Any, **kwargs: Any) -> Any:
            fields = await self.count(next(one for one in (*args, *kwargs.values()) if isinstance(one, Request)))
            result = await runs(*args, **kwargs)
            if isinstance(result, Response):
                result.headers.update({name: value for name, value in fields.items() if name not in result.headers})
            return result

        return limited


def route_of(request: Request) -> str:
    """Return a name for the request's route that does not depend on the values of path parameters."""
    path = getattr(request.scope.get("route"), "path", None)
    return str(path or getattr(request.scope.get("endpoint"), "__qualname__", "route"))
