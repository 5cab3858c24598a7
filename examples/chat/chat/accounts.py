"""Passwords and sessions.  Both are in Redis, so every server knows them, and the balancer needs no sticky sessions."""

import asyncio
import hashlib
import secrets

from redis.asyncio import Redis

SESSION_SECONDS = 24 * 3600


def hashed(password: str, salt: str) -> str:
    """Return a hash that is slow on purpose, so that a thief of the data cannot try many passwords."""
    return hashlib.scrypt(password.encode(), salt=salt.encode(), n=2**14, r=8, p=5).hex()


def session_key(token: str) -> str:
    """Return the key of a session.  It holds only a hash of the token, so a copy of the data opens no session."""
    return f"session:{hashlib.sha256(token.encode()).hexdigest()}"


async def log_in(redis: Redis, user: str, password: str) -> str | None:
    """Return the token of a new session, or None if the password is wrong.  The first login of a name registers it."""
    salt = str(await redis.get(f"password:{user}") or secrets.token_hex(16)).partition(":")[0]
    given = f"{salt}:{await asyncio.to_thread(hashed, password, salt)}"
    stored = await redis.set(f"password:{user}", given, nx=True, get=True)  # of two who register at once, one wins
    if stored and not secrets.compare_digest(str(stored), given):
        return None
    token = secrets.token_urlsafe(32)
    await redis.set(session_key(token), user, ex=SESSION_SECONDS)
    return token
