"""One client that tracks keys in changing modes, and reads and writes them itself.

The invalidations that follow a reply are compared together with the next reply.
"""

from random import Random

from tests.oracles.generators import usage

NEEDS_7_2 = PUSHES = True

MODES = [b"", b"", b"", b"OPTIN", b"optout", b"BCAST", b"BCAST PREFIX s", b"BCAST PREFIX n", b"BCAST PREFIX se", b"PREFIX a",
         b"OPTIN OPTOUT", b"BCAST OPTIN", b"REDIRECT 999999", b"REDIRECT x", b"PREFIX"]  # fmt: skip
SETTINGS = [b"CLIENT TRACKING off", b"CLIENT TRACKING off", b"CLIENT TRACKING x", b"CLIENT GETREDIR", b"CLIENT CACHING x",
            b"FLUSHDB", b"FLUSHALL", b"MULTI", b"EXEC", b"EXEC", b"EXEC", b"EXEC"]  # fmt: skip
ACCESSES = (
    b"GET k; MGET k k; EXISTS k k; TYPE k; LRANGE k 0 -1; XREAD STREAMS k 0; XINFO GROUPS k; SINTERCARD 2 k k; SET k 1; "
    b"MSET k 1 k 2; INCR k; DEL k k; RENAME k k; COPY k k REPLACE; RPUSH k 1; LPOP k; PEXPIREAT k 1; GETEX k; SADD k 1; "
    b"XADD k 1-* a 1; XGROUP CREATE k g 0 MKSTREAM; XREADGROUP GROUP g c STREAMS k >; SUNIONSTORE k k; SORT k STORE k"
).split(b"; ")


def generate(random: Random) -> list[bytes]:
    """Return one random request."""
    pick = random.choice
    access = [pick(usage.KEYS) if word == b"k" else word for word in pick(ACCESSES).split()]
    return pick(
        [
            *[access] * 10,
            [pick([b"EVAL", b"EVAL_RO"]), b"return redis.pcall(unpack(ARGV))", b"1", b"list", *access],
            [b"CLIENT", b"TRACKING", b"ON", *pick(MODES).split(), *pick([[], [], [], [b"NOLOOP"]])],
            [b"CLIENT", *pick([[b"CACHING", b"yes"], [b"CACHING", b"NO"], [b"TRACKINGINFO"]])],
            pick(SETTINGS).split(),
        ]
    )
