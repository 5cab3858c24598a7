"""Random users, and random requests in their names: directly, in transactions, in scripts, and through ACL DRYRUN.

There is one connection.  It changes users as `default`, logs in as one of them for some requests, and comes back.
"""

import re
from collections.abc import Iterator, Sequence
from hashlib import sha256
from random import Random

from miniredis.introspection.facts import CATEGORIES
from miniredis.persistence.aof_encoding import encode
from tests.oracles.generators import usage

NEEDS_7_2 = True
OPTIONS = ("--loglevel", "nothing")  # a warning for each `+select|0` would fill the pipe that nobody reads
USERS = [b"alice", b"bob", b"Bob"]
OPENING = [
    [b"ACL", b"DELUSER", *USERS],
    [b"ACL", b"LOG", b"RESET"],
    b"CONFIG SET acl-pubsub-default resetchannels".split(),
]

HASH = sha256(b"one").hexdigest().encode()
LOGIN_RULES = [b"on", b"ON", b"on", b"off", b"nopass", b"resetpass", b">one", b">two", b"<one", b"#" + HASH,
               b"!" + HASH, b"reset", b"clearselectors", b"skip-sanitize-payload", b""]  # fmt: skip
PATTERN_RULES = (b"~* allkeys resetkeys resetkeys ~s* ~n* ~[lh]* %R~* %W~* %R~s* %w~s* %RW~z* %WR~n* %R~list %W~new &* "
                 b"allchannels resetchannels resetchannels &news &n* &?").split()  # fmt: skip
NAMES = [*b"get SET del eval multi sort client client|id acl|whoami object|encoding select publish xadd migrate".split(),
         *[b"@all"] * 6, *(b"@" + name.encode() for name in CATEGORIES)]  # fmt: skip
ODD_RULES = [b"+select|0", b"+get|STRING", b"-select|0", b"+get|", b"+client|nope", b"+client|id|x", b"+nope", b"+@nope",
             b"nope", b"%X~a", b"%RR~a", b"~a b", b"&a b", b"#abc", b"(+get", b"+get)", b"()", b"(on)", b"((+get))",
             b"+", b"allcommands", b"nocommands", b"+cluster|slots"]  # fmt: skip
REQUESTS = (
    b"GET k; SET k 1; SET k 1 GET; STRLEN k; DEL k k; MGET k k; RENAME k k; COPY k k; RPUSH k 1; LPOP k; LMPOP 2 k k LEFT; "
    b"SORT k BY w*; SORT k BY nosort; SORT_RO k GET #; SORT k STORE k; ZUNIONSTORE k 2 k k; XADD k 1-* a 1; "
    b"XREAD STREAMS k k 0 0; XINFO GROUPS k; BITFIELD k GET u8 0; PUBLISH c m; SPUBLISH c m; SELECT 0; DBSIZE; ACL WHOAMI; "
    b"CLIENT GETNAME; PFMERGE k k; ZINTERCARD 2 k k; SINTERCARD 1 k; ZMPOP 1 k MIN; GEORADIUS k 0 0 1 m STORE k"
).split(b"; ")
SUBSCRIPTIONS = [b"SUBSCRIBE c c", b"PSUBSCRIBE c", b"SSUBSCRIBE c", b"UNSUBSCRIBE c"]
FILLINGS = {b"k": usage.KEYS, b"c": [b"news", b"n*", b"nothing", b"x", b"*"]}
SCRIPTS = [b"return redis.%b(unpack(ARGV))" % name for name in (b"call", b"pcall", b"acl_check_cmd")]
STRICTER_HERE = ("georadius", "georadiusbymember", "pfmerge")
"""Redis 7.2.4 does not check the key of a second STORE, nor that of a PFMERGE without sources.  We check both."""
ROWS = [(row, tree) for row, tree in usage.ROWS if row.name not in STRICTER_HERE and "numkeys" not in row.usage]
"""The commands that are spoiled at random.  With a spoiled number of keys, the servers may give different errors."""

NEWER_COMMANDS = {b"httl", b"hpttl", b"hexpiretime", b"hpexpiretime", b"digest", b"xackdel", b"xdelex"}


def masked(words: Sequence[bytes], reply: bytes) -> bytes:
    """Take out times, addresses, the numbers of log entries, random digits, and the order of a hash table."""
    match words[:2]:
        case [b"ACL", b"LOG"]:
            return re.sub(rb"(?s)age-seconds.*?( user=\S*).*?timestamp-last-updated\r\n:\d+", rb"\1", reply)
        case [b"ACL", b"GENPASS"]:
            return re.sub(rb"\n[0-9a-f]+\r", b"", reply)
        case [b"ACL", b"CAT"]:
            if reply.startswith(b"*"):
                reply = encode([name for name in reply.split()[2::2] if name not in NEWER_COMMANDS])
            return b" ".join(sorted(reply.split()))
    return reply


def requests(random: Random) -> Iterator[list[bytes]]:
    pick = random.choice
    while True:
        user = pick(USERS)
        for _ in range(random.randrange(12)):
            yield _administration(random, user)
        yield [b"ACL", b"SETUSER", user, b"+exec", *pick([[], [b"on", b">one", b"+eval"]])]  # so a transaction can end
        yield [b"AUTH", user, pick([b"one", b"one", b"two"])]
        for _ in range(random.randrange(8)):
            request = _filled(random, pick(REQUESTS))
            script = [b"EVAL", pick(SCRIPTS), *pick([[b"0"], [b"0"], [b"1", b"string"]]), *request]
            change = [b"ACL", b"SETUSER", user, pick([b"resetkeys", b"-@write", b"resetchannels"])]
            transaction = [[b"MULTI"], pick([script, change]), request, [b"EXEC"]]
            yield from pick([[request], [request], [script], transaction])
        yield [b"AUTH", b"default", b"any"]


def _filled(random: Random, template: bytes) -> list[bytes]:
    return [random.choice(FILLINGS.get(word, [word])) for word in template.split()]


def _permission(random: Random) -> bytes:
    if random.random() < 0.08:
        return random.choice(ODD_RULES)
    return random.choice([random.choice(PATTERN_RULES), random.choice([b"+", b"+", b"-"]) + random.choice(NAMES)])


def _administration(random: Random, user: bytes) -> list[bytes]:
    pick = random.choice
    selector = b"(%b)" % b" ".join(_permission(random) for _ in range(3))
    rules = [_permission(random) for _ in range(random.randrange(4))]
    rules += pick([[], [pick(LOGIN_RULES)]] * 3 + [[selector], selector.split()])
    any_request = usage.spoiled(random, *pick(ROWS))
    seldom = [
        [b"ACL", b"DELUSER", user, pick([b"nobody", b"default"])],
        [b"ACL", pick([b"USERS", b"LOAD", b"SAVE", b"CAT"])],
        [b"ACL", b"CAT", pick([b"stream", b"Scripting", b"read", b"blocking", b"all"])],
        [
            b"ACL",
            pick([b"GENPASS", b"LOG"]),
            *random.choices([b"5", b"0", b"-1", b"4097", b"RESET"], k=random.randrange(3)),
        ],
        [b"ACL", b"SETUSER", b"a b"],
        [b"ACL", b"DRYRUN", user, *pick([[b"nope"], [b"CLIENT"], [b"CLIENT", b"nope"], [b"AUTH", b"x"]])],
        [b"CLIENT", b"KILL", b"USER", user],
        [b"HELLO", b"2", b"AUTH", b"nobody", b"x"],
        [b"CONFIG", b"SET", b"acl-pubsub-default", pick([b"allchannels", b"resetchannels", b"resetchannels"])],
    ]
    return pick(
        [
            *[[b"ACL", b"SETUSER", user, *rules]] * 4,
            *[[b"ACL", b"DRYRUN", user, *any_request]] * 3,
            [b"ACL", b"DRYRUN", user, *_filled(random, pick(REQUESTS + SUBSCRIPTIONS * 4))],
            pick([[b"ACL", b"GETUSER", user], [b"ACL", b"LIST"], [b"ACL", b"LOG", b"3"]]),
            pick(seldom),
        ]
    )
