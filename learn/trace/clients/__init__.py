"""The clients of the built-in traces, in a file for each server.

Each function has the name of its trace.  What it does before `lab.begin()` is not shown.
"""

from collections.abc import Callable, Coroutine
from importlib import import_module

Client = Callable[..., Coroutine[None, None, None]]


def client_of(server: str, trace: str) -> Client:
    """Import and return the client of a trace."""
    kind, _, _ = server.partition("-")  # redis-ha is in redis.py
    module = import_module(f".{kind}", __name__)
    client: Client = getattr(module, trace.replace("-", "_"))
    return client
