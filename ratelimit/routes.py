"""A limit for one route of FastAPI or Starlette: it answers 429 by itself.

    search = RouteLimit("5/minute; 100/hour")

    @app.get("/search", dependencies=[Depends(search)])        FastAPI; `def` and `async def` alike
    def find(word: str): ...

    @search.around                                             Starlette: the endpoint is given the request
    async def find(request): ...

The key and the limit may be functions of the request: `key=lambda request: request.user.username`, and
`lambda request: "1000/hour" if request.user.pays else "10/hour"`.  They may be `async def`.  A limit of None lets
everything pass.  On a WebSocket route the handshake counts, and these functions are given the WebSocket.

A denial raises TooManyRequests, which is a Starlette HTTPException.  `app.add_exception_handler` can give it another
response.  For rules that cover a whole application, see asgi.py.  ledger.py joins the limits of one request.

FastAPI reads the annotations of `__call__`, so they must be classes here, not strings.
"""

import asyncio
import functools
import inspect
import logging
from annotationlib import Format, ForwardRef
from collections.abc import AsyncIterable, Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any, cast, get_args, overload
from weakref import WeakSet, WeakValueDictionary

from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.requests import HTTPConnection, Request
from starlette.responses import Response
from starlette.routing import Host, Mount

from .asgi import App, Receive, Scope, Send, with_fields
from .callbacks import MaybeAwaitable, awaited, key_text
from .decision import Ask, CostTooHigh, Decision
from .ledger import LEDGER_KEY, all_policies, record, unpaid
from .limit import Limit, LimitError
from .limiter import AsyncStore, Store, awaits, check_functions, is_generator, warn_of_stream
from .matching.callers import short
from .matching.client_address import UNIX_SOCKET, Prefixes
from .matching.verdicts import strictness
from .responses.headers import Field, HeaderWriter, PolicyDecision, limit_prefix, policy_item, retry_after
from .stores.failing import ON_FAILURE, Blind, Guard, OnFailure, guarded, guarded_with_timeout, hit

HowMuch = str | Limit | Sequence[Limit] | None

FIELDS_KEY = "mini.ratelimit.fields"
"""The key in the scope under which RouteLimitHeaders collects header fields."""
RESPONSE_KEY = "mini.ratelimit.response"
"""The key in the scope of the response whose header fields FastAPI adds to the endpoint's."""

logger = logging.getLogger("ratelimit")
_named_without_store: WeakValueDictionary[str, RouteLimit] = WeakValueDictionary()
"""The first limit of each name that has a store of its own.  A second one gets a warning."""
_limited_streams: WeakSet[object] = WeakSet()
"""The generators that `around` has decorated.  They no longer look like generators to a second decorator."""


class TooManyRequests(HTTPException):
    """A 429, or a 503 if the store is down and the limit fails closed.  `limit` and `decision` say what was denied."""

    def __init__(self, status: int, limit: Limit, decision: Decision, headers: dict[str, str]) -> None:
        super().__init__(status, f"Ask again in {retry_after(decision)} s.", headers)
        self.limit = limit
        self.decision = decision

    def __reduce__(self) -> tuple[object, ...]:
        """Tell pickle the arguments of the constructor, which are not `args`."""
        return type(self), (self.status_code, self.limit, self.decision, self.headers), vars(self)


def by_address(request: Request) -> str:
    """Return the client's IPv4 address, or its IPv6 network."""
    return PREFIXES.of(request.client.host if request.client else UNIX_SOCKET)


PREFIXES = Prefixes()


@lru_cache(maxsize=1000)
def limits_of(limit: HowMuch) -> tuple[Limit, ...]:
    """Return `limit` as a tuple of Limits.  Raises LimitError, TypeError."""
    if isinstance(limit, str):
        limits = Limit.parse_all(limit)
    elif isinstance(limit, Limit):
        limits = (limit,)
    else:
        limits = tuple(limit or ())
    if not all(isinstance(one, Limit) for one in limits):
        raise TypeError(f"a limit is a text like '3 per minute', or a Limit, not {limit!r}")
    if len(set(limits)) < len(limits):
        raise LimitError(f"{limit!r} has the same limit twice")
    return limits


def _warn_of_impossible_cost(limit: HowMuch, cost: int) -> None:
    """Log a warning for each limit that can never admit `cost`.  Raises LimitError, TypeError."""
    if not isinstance(limit, str | Limit):
        limit = tuple(limit or ())  # the cache of `limits_of` cannot hash a list
    for one in limits_of(limit):
        can_pass = isinstance(cost, int | float) and 0 < cost <= one.capacity
        if one.rate and not can_pass:
            logger.warning("RouteLimit: a cost of %r can never pass %s", cost, one)


class RouteLimit:
    """A limit that routes depend on.

    limit       a text, a Limit, several Limits, or a function of the request that returns one of these, or None
    key         whom to count, as a function of the request
    name        routes with the same name, limit and store share their count; without a name each route has its own
    store       keeps the state: a RedisStore, or by default a new MemoryStore
    on_failure  while the store is down: open, closed or local.  The default is local, or what a GuardedStore says
    timeout_ms  how long a request waits for a RedisStore before `on_failure` decides.  The default is 250
    """

    def __init__(
        self,
        limit: HowMuch | Callable[[Request], MaybeAwaitable[HowMuch]],
        *,
        key: Callable[[Request], object] = by_address,
        name: str = "",
        cost: int = 1,
        store: Store | AsyncStore | None = None,
        on_failure: OnFailure | None = None,
        timeout_ms: int | None = None,
    ) -> None:
        """Check the limit and set up the store.  Raises LimitError, TypeError, ValueError."""
        check_functions(key=key)
        self._how_much: Callable[[Request], MaybeAwaitable[HowMuch]] = limit if callable(limit) else lambda _: limit
        if not callable(limit):
            _warn_of_impossible_cost(limit, cost)
        if name and store is None:
            first_with_name = _named_without_store.setdefault(name, self)
            if first_with_name is not self:
                logger.warning(
                    "RouteLimit: the limits with the name %r count separately unless they share a store", name
                )
        if on_failure not in (None, *get_args(OnFailure)):
            logger.warning("RouteLimit: on_failure is open, closed or local, so %r has no effect", on_failure)
            # The wrong value is dropped, unless the store gets a new GuardedStore below.  That raises ValueError for it.
            if store is None or isinstance(store, Guard) or not awaits(store):
                on_failure = None

        self._key = key
        self._name = name
        self._cost = cost
        self._on_failure = on_failure
        self._headers = HeaderWriter()
        if timeout_ms is None:
            self.store = guarded(store, on_failure or ON_FAILURE)
        else:
            self.store = guarded_with_timeout(store, on_failure or ON_FAILURE, timeout_ms)

    async def __call__(self, request: HTTPConnection, response: Response) -> None:
        """Count the request or the WebSocket handshake; FastAPI calls this.  Raises TooManyRequests."""
        request.scope[RESPONSE_KEY] = response
        response.headers.update(await self.count(cast(Request, request)))

    async def count(self, request: Request) -> dict[str, str]:
        """Count the request, and return the header fields that say what is left.  Raises TooManyRequests."""
        how_much: HowMuch = await awaited(self._how_much(request))
        if how_much is not None and not isinstance(how_much, str | Limit):
            how_much = tuple(how_much)  # the cache of `limits_of` cannot hash a list
        limits = limits_of(how_much)
        if not limits:
            return {}

        # Ask the store about the limits that no other limiter has counted for this request.
        caller = key_text(await awaited(self._key(request)))
        key = f"{{{short(caller)}}}:{self._name or route_of(request)}"  # the braces are a hash tag for Redis Cluster
        asks = []
        for limit in limits:
            ask = unpaid(request.scope, self, self.store, Ask(limit, key, self._cost))
            if ask is not None:
                asks.append(ask)
        if not asks:
            return _as_text(all_policies(request.scope))
        try:
            decisions = await hit(self.store, asks, self._on_failure)
        except CostTooHigh as error:
            raise HTTPException(400, str(error)) from None

        # The strictest decision counts, and the fields list all policies.
        policies = [
            PolicyDecision(policy_item(str(limit), limit), limit_prefix(str(limit)), limit, decision)
            for (limit, _, _), decision in zip(asks, decisions, strict=True)
        ]
        strictest = min(policies, key=lambda one: strictness(one.decision))
        is_blind = isinstance(strictest.decision, Blind)  # decided without any count
        if is_blind and strictest.decision.allowed:
            return {}  # the store is down, so the remaining quota is unknown
        raw_fields = self._headers.fields(policies, strictest)
        record(request.scope, self, self.store, asks, strictest.decision, raw_fields)
        fields = _as_text(raw_fields)

        if not strictest.decision.allowed:
            raise TooManyRequests(503 if is_blind else 429, strictest.limit, strictest.decision, fields)
        if delay_ms := max(decision.delay_ms for decision in decisions):  # a leaking bucket that is used as a queue
            await asyncio.sleep(delay_ms / 1000)
        if FIELDS_KEY in request.scope:
            request.scope[FIELDS_KEY][:] = raw_fields
        return fields

    @overload
    def around[Result](  # type: ignore[overload-overlap]  # the first overload that fits counts
        self, endpoint: Callable[..., AsyncIterable[Result]]
    ) -> Callable[..., AsyncIterable[Result]]: ...
    @overload
    def around[Result](
        self, endpoint: Callable[..., Awaitable[Result]]
    ) -> Callable[..., Coroutine[Any, Any, Result]]: ...
    @overload
    def around[Result](self, endpoint: Callable[..., Result]) -> Callable[..., Coroutine[Any, Any, Result]]: ...

    def around(self, endpoint: Callable[..., Any]) -> Callable[..., Any]:
        """Decorate an endpoint that is given the request.  Raises TypeError for one that is not.

        Usually the wrapper counts the request.  It cannot do so for an endpoint of FastAPI that yields, or whose parameter
        `request` is the parsed body.  Such an endpoint gets one more parameter, which makes this limit a dependency.
        """
        name = getattr(endpoint, "__qualname__", endpoint)
        signature = inspect.signature(endpoint, annotation_format=Format.FORWARDREF)
        takes_request = any(map(_is_request, signature.parameters.values()))
        if not takes_request and "request" not in signature.parameters:
            raise TypeError(f"{name} has no parameter `request`: add one, or let the route depend on the limit")
        run_endpoint: Any = endpoint
        if not inspect.iscoroutinefunction(endpoint):
            run_endpoint = functools.partial(run_in_threadpool, endpoint)

        # If the limit becomes a dependency, FastAPI counts the request, and then passes None in this argument.
        dependency = f"_route_limit_{len(signature.parameters)}"

        @functools.wraps(endpoint)
        async def limited(*args: Any, **kwargs: Any) -> Any:
            is_counted = kwargs.pop(dependency, True) is None
            if is_counted:
                return await awaited(await run_endpoint(*args, **kwargs))

            arguments = (*args, *kwargs.values())
            request: Any = next((one for one in arguments if isinstance(one, HTTPConnection)), None)
            if request is None:
                raise TypeError(f"{name} was not given a Request: use Depends(limit)")
            fields = await self._count_beside_dependencies(request)
            result = await awaited(await run_endpoint(*args, **kwargs))
            if isinstance(result, Response):
                result.headers.update({name: value for name, value in fields.items() if name not in result.headers})
            return result

        @functools.wraps(endpoint)
        def limited_stream(*args: Any, **kwargs: Any) -> Any:
            is_counted = kwargs.pop(dependency, True) is None
            if is_counted:
                return endpoint(*args, **kwargs)
            return limited(*args, **kwargs)

        # FastAPI sends the head of a stream before it runs the generator.  Only a dependency is early enough for a 429.
        if is_generator(endpoint) or (inspect.isfunction(endpoint) and endpoint in _limited_streams):
            _limited_streams.add(limited_stream)
            return self._with_dependency(limited_stream, dependency)
        warn_of_stream(endpoint)  # another decorator may hide a generator
        return limited if takes_request else self._with_dependency(limited, dependency)

    async def _count_beside_dependencies(self, request: Request) -> dict[str, str]:
        """Count the request unless its route also depends on this limit, and update the fields of all dependencies."""
        scope = request.scope
        if RESPONSE_KEY not in scope:  # no RouteLimit has run as a dependency
            return await self.count(request)
        is_counted = self in scope.get(LEDGER_KEY, ())
        fields = _as_text(all_policies(scope)) if is_counted else await self.count(request)
        scope[RESPONSE_KEY].headers.update(fields)
        return fields

    def _with_dependency(self, endpoint: Any, name: str) -> Callable[..., Any]:
        """Add the parameter `name=Depends(self)` to the signature of `endpoint`, and return it."""
        with suppress(ImportError):
            from fastapi import Depends

            signature = inspect.signature(endpoint, annotation_format=Format.FORWARDREF)
            added = inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=Depends(self))
            parameters = sorted([added, *signature.parameters.values()], key=lambda one: one.kind)
            endpoint.__signature__ = signature.replace(parameters=parameters)
        return cast(Callable[..., Any], endpoint)


def _as_text(fields: Sequence[Field]) -> dict[str, str]:
    return {name.decode(): value.decode() for name, value in fields}


def _is_request(parameter: inspect.Parameter) -> bool:
    """Return whether an endpoint gets the request in this parameter.  Its type may be a text, or not be imported."""
    annotation = parameter.annotation
    if isinstance(annotation, ForwardRef):
        annotation = annotation.__forward_arg__
    if annotation is parameter.empty:
        return parameter.name == "request"
    if isinstance(annotation, str):
        return annotation == "Request" or annotation.endswith(".Request")
    return annotation is Request


class RouteLimitHeaders:
    """Middleware that adds the fields of a RouteLimit to every response: `app.add_middleware(RouteLimitHeaders)`.

    Without it, FastAPI drops a dependency's fields if the route raises, or returns a Response of its own.
    """

    def __init__(self, app: App) -> None:
        self.app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self.app(scope, receive, with_fields(send, scope.setdefault(FIELDS_KEY, [])))


def route_of(request: Request) -> str:
    """Return a name for the request's route, such as `GET:/v1/users/{id}:shop.show_user`.

    The name is the same in every worker.  It has no value of a path parameter, or a caller could choose a fresh count.
    """
    scope = request.scope
    route = scope.get("route")
    endpoint = scope.get("endpoint")

    # Newer versions of FastAPI keep the prefix of `include_router` beside the route, and not in its path.
    included = scope.get("fastapi", {}).get("effective_route_context")
    if included is not None and getattr(included, "original_route", None) is route:
        route = getattr(included, "starlette_route", None) or included

    # A mount serves an application below a prefix.  The scope has only the matched text, such as /acme for /{tenant}.
    # So the prefix is left out if it has parameters.
    mounts = ""
    route_parameters = getattr(route, "param_convertors", ())
    if "app_root_path" in scope and set(request.path_params) <= set(route_parameters):
        mounts = scope["root_path"].removeprefix(scope["app_root_path"])
        # A mount may still have a parameter with the same name as one of the route.
        if request.path_params and _matches_parameters(scope.get("router"), mounts):
            mounts = ""

    if isinstance(endpoint, type):  # an HTTPEndpoint has a function for each method
        function_name = scope.get("method", "").lower().replace("head", "get")
        endpoint = getattr(endpoint, function_name, endpoint)
    methods = ",".join(sorted(getattr(route, "methods", None) or ()))
    function = f"{getattr(endpoint, '__module__', '')}.{getattr(endpoint, '__qualname__', '')}"
    return f"{methods}:{mounts}{getattr(route, 'path', '')}:{function}"


def _matches_parameters(app: Any, path: str) -> bool:
    """Return whether one of the nested mounts of `app` that match `path` has a parameter."""
    while app is not None and not hasattr(app, "routes"):  # a middleware around the application
        app = getattr(app, "app", None)
    if not path:
        return False

    for route in getattr(app, "routes", ()):
        if isinstance(route, Host) and _matches_parameters(route.app, path):
            return True
        included = getattr(route, "effective_route_contexts", None)  # of a router that FastAPI has included
        candidates = [context.starlette_route for context in included()] if included else [route]
        for mount in candidates:
            if isinstance(mount, Mount) and mount.path_regex.match(f"{path}/"):
                return "{" in mount.path or _matches_parameters(mount.app, path.removeprefix(mount.path))
    return False
