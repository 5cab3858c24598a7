"""The rules as WSGI middleware, for Flask, Django and other frameworks that run in threads.

    app.wsgi_app = RateLimitMiddleware(app.wsgi_app, "rules.toml")

It decides as asgi.py does, but over a synchronous store: a MemoryStore that the threads share, or a `SyncRedisStore`.
Several processes (gunicorn's workers) count separately unless they share a Redis.

Source: PEP 3333.  WSGI gives bytes as Latin-1 text, so the path is decoded again as UTF-8 here.
"""

import time
from collections.abc import Callable, Iterable, Sequence
from http import HTTPStatus
from typing import Any
from urllib.parse import quote

from .callbacks import key_text, warn_if_async
from .clock import steady_ms
from .config.reload import RulesFile, Source, rules_of, warn_in_middleware
from .decision import CostTooHigh
from .ledger import LEDGER_KEY, record, unpaid_rules
from .limiter import Store, check_for_threads, check_functions
from .matching.callers import Request
from .matching.client_address import UNIX_SOCKET
from .matching.rules import RuleSet
from .responses.headers import Field
from .responses.problem import Denial, answer, denial, never
from .stores.failing import guarded
from .stores.memory import MemoryStore

Environ = dict[str, Any]
StartResponse = Callable[..., Any]
App = Callable[[Environ, StartResponse], Iterable[bytes]]

ENVIRON_KEY = "mini.ratelimit"
"""The key of the Verdict in the environment."""


class RateLimitMiddleware:
    """A WSGI application around another.

    rules    a path, a RulesFile, or a RuleSet; a file is read again when it changes
    store    keeps the state; None creates a MemoryStore.  Any other store (SyncRedisStore) is wrapped in a
             SyncGuardedStore, unless it is one
    user     returns the signed-in user from the environment, as text or number
    cost     returns the request's cost from the environment, which multiplies the rules' own cost; 0 passes uncounted
    denied   a WSGI application that answers denied requests; the fields of the limits are added to its response
    sleep    the function that a queued request waits with; it takes seconds
    """

    def __init__(
        self,
        app: App,
        rules: Source,
        store: Store | None = None,
        *,
        user: Callable[[Environ], str | int | None] | None = None,
        cost: Callable[[Environ], int] | None = None,
        denied: App | None = None,
        now_ms: Callable[[], int] = steady_ms,
        sleep: Callable[[float], object] = time.sleep,
    ) -> None:
        """Load the rules.  Raises RulesError, OSError, TypeError."""
        check_functions(app=app, user=user, cost=cost, denied=denied, now_ms=now_ms, sleep=sleep)
        warn_if_async(app=app, user=user, cost=cost, denied=denied, now_ms=now_ms, sleep=sleep)
        self.app = app
        self._denied = denied
        if store is not None:
            check_for_threads(store)
        self.store: Store = guarded(store)
        self._source = rules_of(rules)
        warn_in_middleware(self._source, self.store, knows_users=user is not None)
        if isinstance(self._source, RulesFile) and isinstance(self.store, MemoryStore):
            self._source.keep_small(self.store)
        self._user = user
        self._cost = cost
        self._now_ms = now_ms
        self._sleep = sleep

    def __call__(self, environ: Environ, start_response: StartResponse) -> Iterable[bytes]:
        # Decide about the request.
        rules = self._source if isinstance(self._source, RuleSet) else self._source.current()
        user = None if self._user is None else self._user(environ)
        request = request_of(rules, environ, user if user is None else key_text(user))
        cost = 1 if self._cost is None else self._cost(environ)
        if cost == 0:
            return self.app(environ, start_response)
        try:
            query = rules.asks(request, cost)
            if LEDGER_KEY in environ:
                query = unpaid_rules(environ, self, self.store, query)
            verdict = rules.decide(query, self.store)
        except CostTooHigh as error:
            return deny(answer(never(str(error))), request, start_response)
        if verdict.parts or ENVIRON_KEY not in environ:  # otherwise the verdict of an outer middleware says more
            environ[ENVIRON_KEY] = verdict

        # A denied request never reaches the application.
        if not verdict.allowed:
            response = denial(rules, verdict, self._now_ms)
            record(environ, self, self.store, (), verdict.decision, response.fields)
            if self._denied is None:
                return deny(response, request, start_response)
            return self._denied(environ, with_fields(start_response, response.limits))

        # An admitted request waits if its limit is a queue, and then runs.
        if verdict.delay_ms:
            self._sleep(verdict.delay_ms / 1000)
        fields = rules.fields(verdict, self._now_ms)
        record(environ, self, self.store, query.asks, verdict.decision, fields)
        return self.app(environ, with_fields(start_response, fields))


def with_fields(start_response: StartResponse, fields: Sequence[Field]) -> StartResponse:
    """Return a `start_response` that adds `fields` to the head."""
    ours = [*map(_as_text, fields)]

    def start_with_fields(status: str, headers: list[tuple[str, str]], *rest: Any) -> Any:
        theirs = {name.lower() for name, _ in headers}
        missing = [(name, value) for name, value in ours if name not in theirs]
        return start_response(status, [*headers, *missing], *rest)

    return start_with_fields


def deny(response: Denial, request: Request, start_response: StartResponse) -> Iterable[bytes]:
    """Answer with a denial, without calling the application."""
    status, fields, body = response
    start_response(f"{status} {HTTPStatus(status).phrase}", [*map(_as_text, fields)])
    return [] if request.method == "HEAD" else [body]


def _as_text(field: Field) -> tuple[str, str]:
    name, value = field
    return name.decode("latin-1"), value.decode("latin-1")


def request_of(rules: RuleSet, environ: Environ, user: str | None = None) -> Request:
    """Return the Request of a WSGI environment, with only the headers that the rules read."""
    headers = {}
    for name in rules.reads:
        prefix = "" if name in ("content-type", "content-length") else "HTTP_"
        value = environ.get(prefix + name.upper().replace("-", "_"))
        if value is not None:
            headers[name] = value
    peer = environ.get("REMOTE_ADDR", "")
    if rules.proxies.trusted:
        peer = rules.proxies.client(peer, headers.get(rules.proxies.field, ""))
    root = decoded(environ.get("SCRIPT_NAME", ""))
    path = root + decoded(environ.get("PATH_INFO", ""))
    target = quote(path) if "?" in path else ""  # this question mark was sent as %3F, and begins no query
    return Request(environ["REQUEST_METHOD"], path, peer or UNIX_SOCKET, headers, user, root, target)


def decoded(text: str) -> str:
    """Decode a path from the environment as UTF-8."""
    return text.encode("latin-1", "replace").decode("utf-8", "replace")
