"""Random scripts: commands, caught and uncaught errors, nested tables, and the libraries on good and bad input.

A script has a few statements that fill the table `v`, and returns that table or something else.  Its commands come from
other generators, with some numbers written as Lua numbers.  Results that vary (addresses, sets, time) are left out.  So
are decimals that 7.0 prints with more digits than 7.2.
"""

from random import Random

from tests.oracles.generators import geo, hashes, keys, lists, sets, sorted_sets, strings

NUMBERS = ["0", "1", "-1", "2", "3.5", "-0.25", "255", "256", "65536", "-129", "2^31", "2^32", "2^53", "-2^63", "1e15",
           "1e300", "1/0", "-1/0", "0/0", "7", "16", "4294967295.5"]  # fmt: skip
TEXTS = [b"", b"a", b"10", b"-3.5", b"0x10", b" 7 ", b"ERR x", b"-CODE y", b"two words", b"a\r\nb", b"\x00\xff", b'"/\\',
         b"nil", b"caf\xc3\xa9", b"x" * 33]  # fmt: skip
JSON = [b"1", b"-0.5e3", b'"a"', b'"\\u00e9\\n\\/"', b'"\\ud83d\\ude00"', b"true", b"false", b"null", b"[", b"]", b"{",
        b"}", b",", b":", b'"k":', b" ", b"[]", b"{}", b"nan", b"inf", b"0x1f", b"+1", b"01", b"tru", b'"', b"\\", b"'",
        b"1.", b".5", b"\t", b"-", b"e"]  # fmt: skip
LETTERS = ["b", "B", "h", "H", "i", "I", "l", "L", "f", "d", "x", "s", "c0", "c2", "i3", "I8", "i16", ">", "<", "!4", "!",
           " ", "z", "T", "!3", "i40"]  # fmt: skip
BIT = ["tobit", "bnot", "band", "bor", "bxor", "lshift", "rshift", "arshift", "rol", "ror", "bswap", "tohex"]
CHAPTERS = [geo, hashes, keys, lists, lists, sets, sorted_sets, sorted_sets, strings, strings]
SKIPPED = {b"OBJECT", b"ZRANK", b"ZREVRANK", b"ZRANDMEMBER", b"SRANDMEMBER", b"HRANDFIELD", b"RANDOMKEY", b"SPOP", b"SCAN",
           b"ZSCAN", b"SSCAN", b"HSCAN", b"BLPOP", b"BZPOPMIN", b"BZPOPMAX", b"DEBUG", b"PFDEBUG", b"WAIT"}  # fmt: skip
"""Answers that differ from 7.0 to 7.2, or from run to run."""


UNORDERED = {b"EVAL", b"EVAL_RO"}
"""Members of a set have no order, and a script may return some."""


def quoted(word: bytes) -> str:
    """`word` as a string of Lua."""
    return (
        "'" + "".join(chr(byte) if 32 <= byte < 127 and byte not in b"'\\" else f"\\{byte:03d}" for byte in word) + "'"
    )


def value(random: Random, depth: int = 0) -> str:
    """An expression."""
    pick = random.choice
    kind = random.random()
    if kind < 0.3:
        return pick(NUMBERS)
    if kind < 0.55:
        return quoted(pick(TEXTS))
    if kind < 0.7 or depth > 3:
        return pick(["true", "false", "nil", "KEYS[1]", "ARGV[1]", "KEYS", "cjson.null", "{}", "#v", "v[1]"])
    if kind < 0.9:
        fields = [
            f"{pick(['', '', '', 'a=', '[3]=', '[true]=', 'ok=', 'err='])}{value(random, depth + 1)}"
            for _ in range(pick([1, 2, 4]))
        ]
        return "{" + ",".join(fields) + "}"
    return library(random, depth + 1)


def values(random: Random, depth: int, *counts: int) -> str:
    return ",".join(value(random, depth) for _ in range(random.choice(counts)))


def library(random: Random, depth: int = 0) -> str:
    """Return a call of one of the libraries, mostly with valid arguments."""
    pick = random.choice
    json = quoted(b"".join(pick(JSON) for _ in range(pick([1, 2, 3, 5, 8]))))
    packed = quoted(
        bytes(
            pick([random.randrange(256), pick([1, 0x81, 0x92, 0xA1, 0xC0, 0xCB, 0xD9])]) for _ in range(pick([1, 3, 9]))
        )
    )
    layout = quoted("".join(pick(LETTERS) for _ in range(pick([1, 2, 3]))).encode())
    words = ",".join(pick([*NUMBERS, "'12'", "'x'"]) for _ in range(pick([1, 2, 2, 3])))
    return pick(
        [
            f"cjson.encode({values(random, depth, 1, 1, 1, 1, 0, 2)})",
            f"cjson.decode({json})",
            f"cjson.decode(cjson.encode({value(random, depth)}))",
            f"cmsgpack.pack({values(random, depth, 1, 1, 2, 0)})",
            f"cmsgpack.unpack({packed})",
            f"cmsgpack.unpack_limit({packed},{pick(NUMBERS[:8])},{pick(NUMBERS[:4])})",
            f"cmsgpack.unpack_one(cmsgpack.pack({values(random, depth, 1, 2)}))",
            f"struct.pack({layout},{words})",
            f"struct.unpack({layout},{quoted(pick(TEXTS) + b'abcdefgh' * pick([0, 1, 3]))})",
            f"struct.size({layout})",
            f"bit.{pick(BIT)}({words})",
            f"redis.sha1hex({values(random, depth, 1, 1, 1, 0)})",
            f"redis.error_reply({values(random, depth, 1, 1, 1, 0)})",
            f"redis.status_reply({quoted(pick(TEXTS))})",
            f"tostring({pick(NUMBERS)})",
            f"tonumber({values(random, depth, 1)})",
            f"string.format('%s|%5.2f|%d',{quoted(pick(TEXTS[:-1]))},{words})",
            f"select('#',{values(random, depth, 1, 2)})",
            f"type({values(random, depth, 1, 0)})",
        ]
    )


def command(random: Random) -> str:
    """The arguments of redis.call."""
    while True:
        words = random.choice(CHAPTERS).generate(random)
        decimals = any(b"." in word for word in words)
        if words[0].upper() not in SKIPPED and b"FOO" not in words and len(words) < 100 and not decimals:
            break
    if random.random() < 0.02:
        return values(random, 2, 0, 1, 2)
    spelled = [quoted(word) if random.random() < 0.7 or not word.isdigit() else word.decode() for word in words]
    return ",".join(word if len(word) < 16 else quoted(plain) for word, plain in zip(spelled, words, strict=True))


def statement(random: Random) -> str:
    """Return a statement that keeps its result in `v`."""
    call, kind = command(random), random.random()
    if kind < 0.35:
        return f"v[#v+1]=redis.pcall({call})"
    if kind < 0.45:
        return f"v[#v+1]=redis.call({call})"
    if kind < 0.6:
        return f"v[#v+1],v[#v+2]=pcall(redis.call,{call})"
    if kind < 0.8:
        return f"v[#v+1],v[#v+2]=pcall(function() return {library(random)} end)"
    if kind < 0.85:
        return f"local function f() return redis.call({call}) end v[#v+1]=f()"
    if kind < 0.9:
        return f"for _,x in ipairs({value(random)}) do v[#v+1]=x end"
    return f"v[#v+1]={value(random)}"


def generate(random: Random) -> list[bytes]:
    """Return one random request."""
    program = ["local v={}", *(statement(random) for _ in range(random.choice([1, 2, 3, 4])))]
    program.append(
        random.choice(["return v", "return v", "return v", f"return {value(random)}", f"return {library(random)}"])
    )
    if random.random() < 0.05:
        program.insert(1, "redis.setresp(3)")
    text = random.choice(["\n", " "]).join(program)
    if random.random() < 0.05:
        text = f"#!lua{random.choice(['', ' flags=no-writes', ' flags=allow-oom,no-writes', ' flags=x'])}\n{text}"
    name = random.choice([b"EVAL", b"EVAL", b"EVAL", b"eval_ro"])
    return [name, text.encode("latin-1"), random.choice([b"1", b"1", b"1", b"2", b"0"]), b"k0", b"1"]
