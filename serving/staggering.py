"""Connecting to one of several addresses, so that a silent one does not use up the caller's timeout.

    first address    ├─────────── silent ───────────┤ cancelled
    second address          ├─ refused ─┤
    third address                       ├─ accepts ─┤

The next attempt begins when one fails, or after STAGGER_S.  The earlier ones go on, since they may only be slow.

Source: RFC 8305 ("Happy Eyeballs"), §5.  asyncio can do this too, but only with lookups of its own, and uvloop cannot.
"""

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, cast

Connect = Callable[[Callable[[], Any], str], Awaitable[tuple[asyncio.Transport, Any]]]
"""Takes a factory of protocols and an address, and connects as the event loop's `create_connection` does."""

STAGGER_S = 0.25


async def first_to_accept[AnyProtocol: asyncio.BaseProtocol](
    connect: Connect, make: Callable[[], AnyProtocol], addresses: Sequence[str]
) -> tuple[asyncio.Transport, AnyProtocol]:
    """Return a connection to the address that accepts first.  Only this one gets a protocol.  Raises OSError."""
    if len(addresses) == 1:
        return await connect(make, addresses[0])

    async def attempt(address: str) -> asyncio.Transport | OSError:
        try:
            transport, _ = await connect(lambda: first, address)
        except OSError as error:
            return error
        return transport

    first = _FirstOnly(make)
    waiting = list(addresses)
    error = OSError("there is no address")
    attempts: list[asyncio.Task[asyncio.Transport | OSError]] = []
    try:
        while waiting or attempts:
            if waiting and not first.transport:
                attempts.append(asyncio.create_task(attempt(waiting.pop(0))))
            await asyncio.wait(attempts, timeout=STAGGER_S if waiting else None, return_when=asyncio.FIRST_COMPLETED)

            for ended in [each for each in attempts if each.done()]:
                attempts.remove(ended)
                result = ended.result()
                if result is first.transport:
                    return result, first.protocol
                if isinstance(result, OSError) and not isinstance(error, ssl.SSLError):  # a TLS error says the most
                    error = result
            if first.transport and not attempts:  # the connection was lost at once
                break
        raise error
    except BaseException:
        if first.transport:
            first.transport.abort()
        raise
    finally:
        first.is_over = True
        for each in attempts:
            each.cancel()


class _FirstOnly[AnyProtocol: asyncio.BaseProtocol](asyncio.Protocol):
    """The protocol of all attempts.  It hands the first connection over to the caller's protocol, and closes the others."""

    protocol: AnyProtocol

    def __init__(self, make: Callable[[], AnyProtocol]) -> None:
        self._make = make
        self.is_over = False
        self.transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        if self.is_over:
            cast(asyncio.Transport, transport).abort()
            return
        self.protocol = self._make()
        self.transport = cast(asyncio.Transport, transport)
        self.is_over = True
        transport.set_protocol(self.protocol)
        self.protocol.connection_made(transport)
