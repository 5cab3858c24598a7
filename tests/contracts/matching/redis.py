"""Redis's matchers.  A word may have 512 MB, so the texts have only the length of an inline command, or less."""

from chaos.planted import Change
from miniredis.keyspace import glob
from miniredis.numbers import parse_float
from miniredis.sentinel.watching import take_hello
from serving.config import Settings
from tests.contracts.matching.cases import KB, Matcher, backtracks, filled
from tests.miniredis.engine_fixtures import Redis

GLOB, NAME = "*a*a*a?[a-c]*b", "a" * 64 * KB


def says(start, *requests):
    """Return a matcher that sends `requests` with its text in place of None, and looks at how the last reply begins."""

    def match(text):
        redis = Redis()
        replies = [redis(*(text if word is None else word for word in words)) for words in requests]
        return replies[-1].replace(b"\r\n", b" ").startswith(start)

    return match


def publish(channel):
    redis = Redis()
    redis("PSUBSCRIBE", GLOB, client=redis.connect())
    return redis("PUBLISH", channel, "news")


AS_ANN = ("ACL", "SETUSER", "ann", "on", "nopass", "+@all", f"~{GLOB}", f"&{GLOB}"), ("AUTH", "ann", "")
MATCHERS = {
    "KEYS": Matcher(says(b"*0", ("SET", None, 1), ("KEYS", GLOB)), NAME, True),
    "SCAN": Matcher(says(b"*2 $1 0 *0", ("SET", None, 1), ("SCAN", 0, "MATCH", GLOB)), NAME, True),
    "HSCAN": Matcher(says(b"*2 $1 0 *0", ("HSET", "h", None, 1), ("HSCAN", "h", 0, "MATCH", GLOB)), NAME, True),
    "PSUBSCRIBE": Matcher(publish, NAME, b":0\r\n"),
    "the keys of a user": Matcher(says(b"-NOPERM", *AS_ANN, ("GET", None)), NAME, True),
    "the channels of a user": Matcher(says(b"-NOPERM", *AS_ANN, ("PUBLISH", None, "news")), NAME, True),
    "CONFIG GET": Matcher(says(b"*0", ("CONFIG", "GET", None)), "[" * 64 * KB, True),
    "a score": Matcher(says(b"-ERR value is not", ("ZADD", "z", None, "m")), filled(64 * KB, "", "1", "x"), True),
    "a hexadecimal score": Matcher(parse_float, filled(64 * KB, b"0x", b"f", b"x"), None),
    "a tiny score": Matcher(says(b"-ERR value is not", ("ZADD", "z", None, "m")), filled(64 * KB, ".", "0", "1"), True),
    "a stream id": Matcher(says(b"-ERR Invalid", ("XRANGE", "s", None, "+")), filled(64 * KB, "", "1", "- x"), True),
    "a sentinel's hello": Matcher(lambda text: take_hello(None, text), filled(64 * KB, "a,", "1", ","), None),
}
PLANTED_BUGS = {
    "KEYS": Change(glob.compiled.__wrapped__, "(?>.*?%b)", ".*%b"),
    "CONFIG GET": Change(Settings.get, 'pattern.rfind("[") > pattern.rfind("]")', "False"),
    "a score": backtracks(parse_float, "_CONVERSION", b"++", b"+"),
}
