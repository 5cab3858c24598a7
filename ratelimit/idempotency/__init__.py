"""Requests that may be sent twice and are executed once.

Read record.py (the states of a key), field.py (which key it is), answer.py (the responses), policy.py (the options),
store.py with memory_store.py and redis_store.py (where it is remembered), handler.py with backlog.py (the decision),
asgi.py (the middleware).
"""

from .answer import Answer
from .asgi import IdempotencyMiddleware
from .field import Request, anyone, cookie, header, user
from .handler import Execution, Handler
from .memory_store import MemoryStore
from .policy import Policy, PolicyError
from .redis_store import RedisStore
from .store import Store, StoreUnavailable

__all__ = [
    "Answer", "Execution", "Handler", "IdempotencyMiddleware", "MemoryStore", "Policy", "PolicyError", "RedisStore",
    "Request", "Store", "StoreUnavailable", "anyone", "cookie", "header", "user",
]  # fmt: skip
