"""The load balancer, whose Redis has a slow disk."""

from tests.contracts.cases import Exempt
from tests.contracts.clients.simulated import LbIdempotency, LbLimits

STORES = Exempt("it has no data folder; LIMITS and KEYS put its Redis on a slow disk")
FLOODS = Exempt("a request waits for Redis only until its timeout, and no disk lies on its way to a backend")
LIMITS = {"rules": LbLimits}
KEYS = {"listener": LbIdempotency}
