"""Requests that may be sent twice and are executed once.

Read record.py (the states of a key), field.py (which key it is), answer.py and problems.py (the responses), policy.py
(the options), store.py with memory_store.py and redis_store.py (where it is remembered), handler.py (the decision)
with store_client.py, execution.py with backlog.py (the lease), asgi.py (the middleware).
"""

from .answer import Answer
from .asgi import IdempotencyMiddleware
from .execution import Execution
from .field import Request, anyone, cookie, header, user
from .handler import Handler
from .memory_store import MemoryStore
from .policy import Policy, PolicyError
from .redis_store import RedisStore
from .store import Store, StoreUnavailable

__all__ = [
    "Answer", "Execution", "Handler", "IdempotencyMiddleware", "MemoryStore", "Policy", "PolicyError", "RedisStore",
    "Request", "Store", "StoreUnavailable", "anyone", "cookie", "header", "user",
]  # fmt: skip
