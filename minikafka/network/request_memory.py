"""Memory for large requests, one bound for all connections (queued.max.request.bytes).

A small request fits into its connection's own buffer.  A large request reserves all its memory before the rest of it is
read.  Otherwise the memory could run out while several requests are half read, and none could finish.

If no memory is free, the connection waits in a queue and is not read, which puts backpressure on the client.  If any
memory is free, the next request gets all that it needs.  So one request may exceed the bound, and even a request larger
than the bound is served.

Source: Kafka `SimpleMemoryPool`, KIP-72.
"""

import asyncio
from typing import Protocol

WAITING = "waiting for memory"


class Reader(Protocol):
    """A connection.  `reserved`: bytes that its large request was given."""

    reserved: int

    def hold(self, reason: str) -> None: ...

    def resume(self, reason: str) -> None: ...


class RequestMemory:
    """A budget of `maximum` bytes for the requests that are being read."""

    def __init__(self, maximum: int) -> None:
        self.maximum = maximum
        self.used = 0
        self.waiting: dict[Reader, int] = {}

    def reserve(self, reader: Reader, size: int) -> bool:
        """Reserve `size` bytes and return True.  If no memory is free, hold `reader` until some is, and return False."""
        if reader.reserved:
            return True
        if self.used >= self.maximum:
            self.waiting[reader] = size
            reader.hold(WAITING)
            return False
        self.used += size
        reader.reserved = size
        return True

    def release(self, reader: Reader) -> None:
        """Free the memory of `reader` for the waiting readers, because its request has begun or its connection ended."""
        self.waiting.pop(reader, None)
        self.used -= reader.reserved
        reader.reserved = 0
        while self.waiting and self.used < self.maximum:
            first = next(iter(self.waiting))
            first.reserved = self.waiting.pop(first)
            self.used += first.reserved
            asyncio.get_running_loop().call_soon(first.resume, WAITING)
