"""Requests for every command that works on data, made from its usage line and then spoiled a little.

This generator knows no command.  It follows the tree that `miniredis/introspection/usage.py` builds from the line, and
fills in keys,
choices and options.  Sometimes it *spoils* the request: it leaves out, repeats or replaces a word.  So the errors are
compared too, and the order in which Redis finds them.
"""

from random import Random

import miniredis.commands  # noqa: F401  fills the command table
from miniredis.command import COMMANDS, READONLY, TOUCHES_ARBITRARY_KEYS, WRITE, Command
from miniredis.commands.strings import IF_COMPARED
from miniredis.introspection.usage import Argument, arguments_of

KEYS = [b"string", b"number", b"list", b"set", b"hash", b"zset", b"nothing", b"new"]
FILL = [
    [b"SET", b"string", b"text"], [b"SET", b"number", b"7"], [b"RPUSH", b"list", b"1", b"2", b"3"],
    [b"SADD", b"set", b"1", b"2", b"3"], [b"HSET", b"hash", b"f", b"1", b"g", b"2"],
    [b"ZADD", b"zset", b"1", b"a", b"2", b"b"], [b"DEL", b"nothing"],
]  # fmt: skip
NUMBERS = [b"0", b"1", b"2", b"-1", b"3", b"100", b"x", b"", b"1.5", b"9223372036854775807", b"-9223372036854775808",
           b"9223372036854775808", b"+1", b" 1"]  # fmt: skip
SCORES = [b"0", b"1", b"2.5", b"-1", b"3", b"inf", b"x", b"", b"+1", b" 1", b"1e3"]
"""Short ones, as 7.0 prints 17 digits of a double where 7.2 prints no more than it needs."""
WORDS = [b"a", b"f", b"1", b"text", b"", b"*", b"[a", b"(b", b"-", b"+", b"u8", b"i64", b"#1", b"0", b"inf", b"nan"]
DURATIONS = [b"10000000", b"20000000", b"0", b"-1", b"x", b"9223372036854775807"]
"""Durations that do not end while the test runs."""
GIVING_TIME = {"expire", "pexpire", "setex", "psetex", "getex", "set"}
HARMLESS = [b"", b"x", b"*", b"inf", b"-"]
MOMENTS = [b"1", b"99999999999", b"9999999999999", b"x", b"-1"]

BY_CHANCE = {"randomkey", "spop", "srandmember", "hrandfield", "zrandmember", "scan", "sscan", "hscan", "zscan", "keys"}
"""Commands whose answer depends on chance or on a hash table's order; their own generators compare them."""
OF_TIME = {"ttl", "pttl", "expiretime", "pexpiretime", "object|idletime", "restore", "dump"}
OF_ORDER = {"sort", "sort_ro", "object|encoding", "memory|usage", "object|refcount", "object|freq"}
"""Commands that show how a value is encoded, which differs in 7.0."""
WAITING = {"blpop", "brpop", "blmove", "brpoplpush", "blmpop", "bzpopmin", "bzpopmax", "bzmpop"}
BESIDE = {"eval_ro", "evalsha_ro", "lolwut", "flushall", "flushdb", "swapdb", "copy", "move"}
DIALLING = {"migrate"}
"""Commands that would connect to a random host."""
OF_7_2 = {"zrank", "zrevrank", "lpos"}
"""Commands that take or refuse other arguments in 7.2."""
COMPARED_WITH_7_2 = ("x", "function", "fcall", "acl", "client|tracking", "client|caching")
"""Commands that begin like this are spoiled by their own generators."""

UNORDERED = {b"SMEMBERS", b"SUNION", b"SINTER", b"SDIFF", b"HKEYS", b"HVALS", b"HGETALL"}


def _rows() -> list[Command]:
    rows = {row.name: row for parent in COMMANDS.values() for row in (parent, *parent.subcommands.values())}
    left_out = BY_CHANCE | OF_TIME | OF_ORDER | WAITING | BESIDE | DIALLING | OF_7_2
    left_out |= {name for name in rows if name.startswith(COMPARED_WITH_7_2) or rows[name].since >= "7.4.0"}
    works_on_data = WRITE | READONLY | TOUCHES_ARBITRARY_KEYS
    return [row for name, row in sorted(rows.items()) if row.flags & works_on_data and name not in left_out]


def _usage_of_7(row: Command) -> str:
    return row.usage.replace(f" | {IF_COMPARED}", "").replace(" | DIFF | DIFF1 | ANDOR | ONE", "")


ROWS = [(row, arguments_of(_usage_of_7(row), 1 + row.name.count("|"))) for row in _rows()]


def generate(random: Random) -> list[bytes]:
    """Return one random request."""
    if random.random() < 0.3:
        return random.choice(FILL)
    return spoiled(random, *random.choice(ROWS))


def spoiled(random: Random, row: Command, arguments: list[Argument]) -> list[bytes]:
    """A request for `row`, whose arguments are `arguments`: right, or nearly so."""
    words = [word for argument in arguments for word in _filled(random, argument)]
    spoilt = HARMLESS if row.name in GIVING_TIME else SCORES + WORDS
    while random.random() < 0.25 and words:
        at = random.randrange(len(words))
        match random.randrange(4):
            case 0:
                del words[at]
            case 1:
                words.insert(at, random.choice(words))
            case 2:
                words[at] = random.choice(spoilt)
            case _:
                words.append(random.choice(spoilt))
    return [*row.name.upper().encode().split(b"|"), *words]


def _filled(random: Random, argument: Argument) -> list[bytes]:
    """Words for one argument: none for some of those that are optional, several for some that may be repeated."""
    if argument.optional and random.random() < 0.6:
        return []
    times = random.choice([1, 1, 2]) if argument.multiple else 1
    words = []
    for repetition in range(times):
        if argument.token and (repetition == 0 or argument.multiple_token):
            words.append(argument.token.encode())
        if argument.kind == "oneof":
            words += _filled(random, random.choice(argument.parts))
        elif argument.kind == "block":
            words += [word for part in argument.parts for word in _filled(random, part)]
        elif argument.kind != "pure-token":
            words.append(random.choice(POOLS.get(argument.name) or POOLS.get(argument.kind, WORDS)))
    return words


POOLS = {
    "key": KEYS, "integer": NUMBERS, "double": SCORES, "unix-time": MOMENTS, "seconds": DURATIONS,
    "milliseconds": DURATIONS,
}  # fmt: skip
"""What fills an argument of this name, or of this kind."""
