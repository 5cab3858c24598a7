"""Records in Redis or miniredis, where all nodes see them.  Each operation is one atomic call of record.lua.

The script goes out by its digest; a server that does not know it (restarted, failed over, flushed) says NOSCRIPT and is
sent the text, once.  Every record has a TTL.  Leases run by the server's clock, the only one that all workers share; a
test may hand in another.

Redis needs `appendonly yes` and `appendfsync always`, or a crash loses holders and responses.  It also needs
`maxmemory-policy noeviction`, or `volatile-ttl`, which evicts the records that expire soonest.  Replication is
asynchronous, so a failover within milliseconds of an acquisition may hand the key out twice.  The fence reveals that.
"""

from collections.abc import Awaitable, Callable
from hashlib import sha1
from importlib.resources import files
from typing import Protocol, cast

from ..stores.outage import Cause
from ..stores.redis_cluster import Nodes
from ..stores.redis_link import RedisLink
from .record import Claim, Outcome, Verdict
from .store import StoreUnavailable, unavailable_error

SCRIPT = files(__package__).joinpath("record.lua").read_bytes()
DIGEST = sha1(SCRIPT, usedforsecurity=False).hexdigest().encode()


class Link(Protocol):
    """A connection to Redis, such as a RedisLink.  A call raises if it times out or gets an error reply."""

    def call(self, *words: bytes) -> Awaitable[object]: ...


class RedisStore:
    """A Store on `link`.  With a RedisLink, it follows the redirections of a Redis Cluster.

    ttl_ms   how long a record outlives its last change; at least as long as a client may try again
    now_ms   None: the server's clock
    """

    def __init__(
        self,
        link: Link,
        ttl_ms: int = 86_400_000,
        prefix: str = "idempotency:",
        now_ms: Callable[[], int] | None = None,
    ) -> None:
        """Check the link.  Raises TypeError if it has no `call` method."""
        if not callable(getattr(link, "call", None)):
            raise TypeError(f"an idempotency RedisStore asks through a RedisLink, not {link!r}")
        self._link = link
        self._prefix = prefix
        self._now_ms = now_ms
        self._nodes = Nodes(link, prefix) if isinstance(link, RedisLink) else None
        self._ttl_ms = b"%d" % ttl_ms

    async def begin(self, name: str, claim: Claim, takeover: bool) -> Outcome:
        """Apply `record.begin` inside Redis."""
        return await self._run_script(b"begin", name, claim, b"1" if takeover else b"0")

    async def peek(self, name: str, claim: Claim) -> Outcome:
        return await self._run_script(b"peek", name, claim)

    async def renew(self, name: str, claim: Claim) -> Outcome:
        return await self._run_script(b"renew", name, claim)

    async def complete(self, name: str, claim: Claim, answer: bytes) -> Outcome:
        return await self._run_script(b"complete", name, claim, b"%d" % claim.fence, b"%d" % claim.attempt, answer)

    async def release(self, name: str, claim: Claim) -> Outcome:
        return await self._run_script(b"release", name, claim)

    async def forget(self, name: str) -> bool:
        """Drop a key in any state, and return whether it existed.  This is for an operator who knows the outcome."""
        key = self._prefix.encode() + name.encode()
        return await self._call(key, b"DEL", key) == 1

    async def _run_script(self, operation: bytes, name: str, claim: Claim, *rest: bytes) -> Outcome:
        key = self._prefix.encode() + name.encode()
        # Redis has the host in the holder's field.  If it were a part of the fingerprint, the stored records of
        # earlier releases would match no retry.
        holder = b"%b@%b" % (claim.holder, claim.host) if claim.host else claim.holder
        lease_ms = b"%d" % claim.lease_ms
        now_ms = b"" if self._now_ms is None else b"%d" % self._now_ms()
        arguments = (b"1", key, operation, now_ms, self._ttl_ms, holder, claim.fingerprint, lease_ms, *rest)
        try:
            reply = await self._call(key, b"EVALSHA", DIGEST, *arguments)
        except StoreUnavailable as error:
            if not str(error).startswith("NOSCRIPT"):
                raise
            reply = await self._call(key, b"EVAL", SCRIPT, *arguments)
        verdict, fence, attempt, wait_ms, response = cast(tuple[int, int, int, int, bytes], reply)
        return Outcome(Verdict(verdict), fence, attempt, wait_ms, response)

    async def _call(self, key: bytes, *arguments: bytes) -> object:
        """Send a command to the node that holds `key`.  Raises StoreUnavailable, with the server's error text if any."""
        try:
            if self._nodes is None:
                return await self._link.call(*arguments)
            return await self._nodes.call(key.decode(), *arguments)
        except Exception as error:
            text = str(error) or type(error).__name__
            sent = getattr(error, "sent", True)
            cause: Cause = getattr(error, "cause", "store")
            raise unavailable_error(text, sent, cause) from error
