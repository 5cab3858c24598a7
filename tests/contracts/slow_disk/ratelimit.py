"""The limiter and the idempotency keys, whose Redis has a slow disk."""

from tests.contracts.cases import Exempt
from tests.contracts.clients.simulated import Idempotency, Middleware, Route, Service

STORES = Exempt("it has no disk; LIMITS and KEYS put its Redis on a slow one")
FLOODS = Exempt("a hit waits for Redis only until its timeout; test_overload.py checks the limit on waiting calls")
LIMITS = {"RouteLimit": Route, "middleware": Middleware, "service": Service}
KEYS = {"middleware": Idempotency}
