"""The cells of `mini bench redis-commands`.  A *cell* is one kind of request, on a small value or on a large one.

A request is written as a template.  Its lower-case words stand for keys and arguments, which data.py defines.  Requests
that are separated by a semicolon are sent in one write, and are timed together.

`daily` marks what most applications send all day.  These marks are model-labelled: no real traffic was counted.
"""

from typing import NamedTuple

from bench.redis.commands.data import without_number
from bench.redis.commands.replies import Comparison, any_order, exact, only_type
from bench.redis.rows import ALLKEYS_LRU, EVERYSEC

SMALL = ("small",)
LARGE = ("large",)
BOTH = SMALL + LARGE


class Row(NamedTuple):
    """One kind of request.  It gives a cell for each of its sizes."""

    request: str
    sizes: tuple[str, ...] = BOTH
    daily: tuple[str, ...] = ()  # the sizes at which it is a daily request
    before: str = ""  # not timed; it has the same arguments as the request
    after: str = ""  # likewise; it takes the change back, so that the value keeps its size
    replies: Comparison = exact
    stored: str = ""  # keys that must exist although no template names them
    title: str = ""  # if the request would be too long or not unique
    exception: tuple[str, ...] = ()  # the sizes at which Python is known to stay far behind
    subscribers: tuple[
        str, ...
    ] = ()  # the request of each further client, which then gets one message for each request
    directives: tuple[str, ...] = ()  # if there are any, the cell gets new servers
    since: tuple[int, ...] = ()  # the version of Redis that the options need, if the command itself is older

    @property
    def words(self) -> set[str]:
        """The words of all templates."""
        templates = f"{self.stored} {self.before} {self.request} {self.after}"
        return set(map(without_number, templates.replace(";", " ").split()))

    @property
    def changes_size(self) -> bool:
        """Whether the repetitions of a turn may add up in one stored value."""
        return bool(self.before or self.after) and "key" not in self.words


def on_a_copy(request: str, source: str, first_change: str, daily: tuple[str, ...] = ()) -> Row:
    """Return the row of a request that destroys much of `key`, which is a copy of `source`.

    The first change of a copy may do the copying, or build an index.  So that change is made before, and is not timed.
    """
    title = request.replace(" key", f" {source}")
    return Row(request, daily=daily, before=f"COPY {source} key; {first_change}", title=title)


STRINGS = (
    Row("GET string", daily=BOTH),
    Row("GET new", SMALL, daily=SMALL),
    Row("SET key text", daily=SMALL),
    Row("SET string text", daily=SMALL),
    Row("SET key text EX ttl", daily=SMALL),
    Row("SET key new NX PX ttl_ms", SMALL, daily=SMALL),
    Row("SET string text GET"),
    Row(
        "SET new text",
        SMALL,
        daily=SMALL,
        stored="strings lists",  # more than the limit
        title="SET that evicts",
        directives=("--maxmemory", "3mb", *ALLKEYS_LRU),
    ),
    Row("SETNX key text", daily=SMALL),
    Row("SETEX key ttl text", daily=SMALL),
    Row("PSETEX key ttl_ms text"),
    Row("GETSET string text"),
    Row("GETDEL key", before="SET key text"),
    Row("GETEX string EX ttl"),
    Row("MGET members", daily=BOTH, stored="keyspace"),
    Row("MSET pairs", daily=SMALL, stored="keyspace"),
    Row("MSETNX key phrase new phrase", SMALL, after="DEL new"),
    Row("MSETEX pair_count pairs EX ttl", stored="keyspace"),
    Row("STRLEN string"),
    Row("APPEND key phrase", before="COPY string key; APPEND key new"),
    Row("SETRANGE string offset phrase"),
    Row("GETRANGE string 10 109"),
    Row("SUBSTR string 0 -1"),
    Row("INCR HITS", SMALL, daily=SMALL),
    Row("DECR HITS", SMALL, daily=SMALL),
    Row("INCRBY HITS number", SMALL, daily=SMALL),
    Row("DECRBY HITS number", SMALL),
    Row("INCRBYFLOAT TOTAL price", SMALL),
    Row("INCREX HITS UBOUND 1000000 EX ttl ENX", SMALL, daily=SMALL),
    Row("INCREX TOTAL BYFLOAT price UBOUND 1000000", SMALL),
    Row("LCS paragraphs"),
    Row("LCS paragraphs LEN"),
    Row("LCS paragraphs IDX"),
)

BITMAPS = (
    Row("SETBIT bitmap bit 1"),
    Row("GETBIT bitmap bit"),
    Row("BITCOUNT bitmap"),
    Row("BITCOUNT bitmap bit -1 BIT"),
    Row("BITPOS late_bit 1"),
    Row("BITOP AND key bitmap bitmap2"),
    Row("BITOP OR key 7_bitmaps"),
    Row("BITOP XOR key bitmap bitmap2"),
    Row("BITOP NOT key bitmap"),
    Row("BITOP DIFF key bitmap bitmap2", since=(8, 2)),
    Row("BITOP DIFF1 key bitmap bitmap2", since=(8, 2)),
    Row("BITOP ANDOR key 7_bitmaps", since=(8, 2)),
    Row("BITOP ONE key 7_bitmaps", since=(8, 2)),
    Row("BITFIELD bitmap OVERFLOW SAT INCRBY u8 bit 1"),
    Row("BITFIELD_RO bitmap GET u8 bit"),
)

HYPERLOGLOGS = (
    on_a_copy("PFADD key new", "hll", "PFADD key new#2"),
    on_a_copy("PFADD key new", "fuller_hll", "PFADD key new#2")._replace(sizes=SMALL),
    Row("PFADD hll member"),
    on_a_copy("PFADD key 20_new", "hll", "PFADD key new#2")._replace(exception=BOTH),
    Row("PFADD hll 1000_uuids", LARGE, exception=LARGE),
    on_a_copy("PFADD key new; PFCOUNT key", "hll", "PFADD key new#2"),
    Row("PFCOUNT hll"),
    Row("PFCOUNT 7_hlls"),
    Row("PFCOUNT 7_fuller_hlls", SMALL),
    Row("PFMERGE key 7_hlls"),
)

LISTS = (
    Row("LPUSH list new", daily=BOTH, after="LPOP list"),
    Row("RPUSH list new", daily=BOTH, after="RPOP list"),
    Row("RPUSH key all_members"),
    Row("LPUSHX list new", after="LPOP list"),
    Row("RPUSHX list new", after="RPOP list"),
    Row("LPOP list", daily=BOTH, before="RPUSH list new"),
    Row("RPOP list", daily=BOTH, before="LPUSH list new"),
    Row("LPOP list 20", before="RPUSH list 20_new"),
    Row("BLPOP list 1", daily=BOTH, before="RPUSH list new"),
    Row("BRPOP list 1", daily=BOTH, before="LPUSH list new"),
    Row("LMPOP 1 list LEFT", before="RPUSH list new"),
    Row("BLMPOP 1 1 list LEFT", before="RPUSH list new"),
    Row("LMOVE list list LEFT RIGHT"),
    Row("BLMOVE list list LEFT RIGHT 1"),
    Row("RPOPLPUSH list list"),
    Row("BRPOPLPUSH list list 1"),
    Row("LLEN list", daily=BOTH),
    Row("LINDEX list index"),
    Row("LSET list index new"),
    Row("LPOS list member"),
    Row("LINSERT list BEFORE member new", after="LREM list 1 new"),
    Row("LREM list 1 member", after="RPUSH list member"),
    Row("LRANGE list 0 99", daily=BOTH),
    Row("LRANGE list 0 -1"),
    Row("LRANGE number_list 0 -1"),
    Row("LRANGE list middle_page"),
    Row("LRANGE tenfold_list tenfold_middle_page", LARGE, title="LRANGE tenfold_list middle_page"),
    Row("LPUSH list new; LTRIM list 0 length", daily=BOTH),
    on_a_copy("LTRIM key half -1", "list", "RPUSH key new"),
)

HASHES = (
    Row("HSET hash member phrase", daily=BOTH),
    Row("HSET hash new phrase", daily=BOTH, after="HDEL hash new"),
    Row("HSET key all_pairs", daily=SMALL),
    Row("HMSET hash pairs"),
    Row("HSETNX hash new phrase", after="HDEL hash new"),
    Row("HDEL hash member", daily=BOTH, after="HSET hash member phrase"),
    Row("HINCRBY hash VISITS number", daily=BOTH),
    Row("HINCRBYFLOAT hash TOTAL price"),
    Row("HGET hash member", daily=BOTH),
    Row("HMGET hash members", daily=SMALL),
    Row("HEXISTS hash member", daily=BOTH),
    Row("HLEN hash"),
    Row("HSTRLEN hash member"),
    Row("HKEYS hash", replies=any_order),
    Row("HVALS hash", replies=any_order),
    Row("HGETALL hash", daily=SMALL, replies=any_order),
    Row("HSCAN hash 0 COUNT 100", replies=only_type),
    Row("HRANDFIELD hash 5 WITHVALUES", replies=only_type),
    Row("HEXPIRE hash ttl FIELDS 1 member"),
    Row("HPEXPIRE hash ttl_ms FIELDS 1 member"),
    Row("HEXPIREAT hash time FIELDS 1 member"),
    Row("HPEXPIREAT hash time_ms FIELDS 1 member"),
    Row("HPERSIST expiring_hash FIELDS 1 member", after="HEXPIREAT expiring_hash time FIELDS 1 member"),
    Row("HTTL expiring_hash FIELDS 1 member", replies=only_type),
    Row("HPTTL expiring_hash FIELDS 1 member", replies=only_type),
    Row("HEXPIRETIME expiring_hash FIELDS 1 member"),
    Row("HPEXPIRETIME expiring_hash FIELDS 1 member"),
)

SETS = (
    Row("SADD set new", daily=BOTH, after="SREM set new"),
    Row("SADD number_set number", after="SREM number_set number"),
    Row("SADD key all_members"),
    Row("SREM set member", daily=BOTH, after="SADD set member"),
    Row("SMOVE set set2 member", after="SMOVE set2 set member"),
    Row("SISMEMBER set member", daily=BOTH),
    Row("SMISMEMBER set members"),
    Row("SCARD set", daily=BOTH),
    Row("SMEMBERS set", daily=SMALL, replies=any_order),
    Row("SMEMBERS number_set", replies=any_order),
    Row("SSCAN set 0 MATCH pattern COUNT 100", replies=only_type),
    Row("SPOP set", before="SADD set new", replies=only_type),
    Row("SRANDMEMBER set", replies=only_type),
    Row("SRANDMEMBER set 10", replies=only_type),
    Row("SINTER set set2", replies=any_order),
    Row("SINTERCARD 2 set set2"),
    Row("SINTERCARD 2 set set2 LIMIT 10"),
    Row("SINTERSTORE key set set2"),
    Row("SUNION set set2", replies=any_order),
    Row("SUNIONSTORE key set set2"),
    Row("SDIFF set set2", replies=any_order),
    Row("SDIFFSTORE key set set2"),
)

SORTED_SETS = (
    Row("ZADD zset score new", daily=BOTH, after="ZREM zset new"),
    Row("ZADD zset score member", daily=BOTH),
    Row("ZADD zset GT CH score member"),
    Row("ZADD key all_scored"),
    Row("ZINCRBY zset number member", daily=BOTH),
    Row("ZREM zset member", daily=BOTH, after="ZADD zset score member"),
    Row("ZCARD zset", daily=BOTH),
    Row("ZSCORE zset member", daily=BOTH),
    Row("ZMSCORE zset members"),
    Row("ZRANK zset member"),
    Row("ZREVRANK zset member"),
    Row("ZCOUNT zset lower_half"),
    Row("ZLEXCOUNT lex_zset prefix_range"),
    Row("ZRANDMEMBER zset 5", replies=only_type),
    Row("ZSCAN zset 0 COUNT 100", replies=only_type),
    Row("ZPOPMIN zset", before="ZADD zset score new"),
    Row("ZPOPMAX zset", before="ZADD zset score new"),
    Row("BZPOPMIN zset 1", before="ZADD zset score new"),
    Row("BZPOPMAX zset 1", before="ZADD zset score new"),
    Row("ZMPOP 1 zset MIN", before="ZADD zset score new"),
    Row("BZMPOP 1 1 zset MIN", before="ZADD zset score new"),
    Row("ZRANGE zset 0 9", daily=BOTH),
    Row("ZRANGE zset middle_page"),
    Row("ZRANGE zset 0 -1"),
    Row("ZRANGE zset 0 -1 WITHSCORES"),
    Row("ZREVRANGE zset 0 9 WITHSCORES", daily=BOTH),
    Row("ZREVRANGE zset 0 99 WITHSCORES", LARGE),
    Row("ZRANGEBYSCORE zset lower_half LIMIT 0 10", daily=BOTH),
    Row("ZRANGEBYSCORE zset lower_half"),
    Row("ZREVRANGEBYSCORE zset score 0 LIMIT 0 10"),
    Row("ZRANGEBYLEX lex_zset prefix_range LIMIT 0 10"),
    Row("ZREVRANGEBYLEX lex_zset + - LIMIT 0 10"),
    Row("ZRANGESTORE key zset 0 half"),
    Row("ZREMRANGEBYSCORE zset -1 -1", daily=BOTH, title="ZREMRANGEBYSCORE zset of nothing"),
    on_a_copy("ZREMRANGEBYSCORE key lower_half", "zset", "ZADD key score new"),
    on_a_copy("ZREMRANGEBYSCORE key lower_half", "tenfold_zset", "ZADD key score new")._replace(sizes=LARGE),
    Row("ZREMRANGEBYRANK zset 0 0", before="ZADD zset score new"),
    on_a_copy("ZREMRANGEBYRANK key 0 half", "zset", "ZADD key score new"),
    on_a_copy("ZREMRANGEBYLEX key prefix_range", "lex_zset", "ZADD key 0 new"),
    Row("ZUNION 2 zset zset2"),
    Row("ZUNIONSTORE key 2 zset zset2 WEIGHTS 1 2"),
    Row("ZINTER 2 zset zset2 WITHSCORES"),
    Row("ZINTERSTORE key 2 zset zset2"),
    Row("ZINTERCARD 2 zset zset2"),
    Row("ZDIFF 2 zset zset2"),
    Row("ZDIFFSTORE key 2 zset zset2"),
)

GEO = (
    Row("GEOADD places position member"),
    Row("GEOPOS places member"),
    Row("GEOHASH places member"),
    Row("GEODIST places member member#2 KM"),
    Row("GEOSEARCH places FROMLONLAT position BYRADIUS 5 KM ASC", title="GEOSEARCH places within 5 km"),
    Row("GEOSEARCH places FROMLONLAT position BYRADIUS 20 KM ASC COUNT 10", title="GEOSEARCH places, nearest 10"),
    Row("GEOSEARCH places FROMMEMBER member BYBOX 10 10 KM ASC WITHDIST WITHCOORD", title="GEOSEARCH places in a box"),
    Row("GEOSEARCHSTORE key places FROMMEMBER member BYRADIUS 5 KM", title="GEOSEARCHSTORE key places within 5 km"),
    Row("GEORADIUS places position 5 KM ASC"),
    Row("GEORADIUS_RO places position 5 KM ASC"),
    Row("GEORADIUSBYMEMBER places member 5 KM ASC"),
    Row("GEORADIUSBYMEMBER_RO places member 5 KM ASC"),
)

ADD = "XADD queue new_id event"
READ = "XREADGROUP GROUP WORKERS ANN COUNT 1 STREAMS queue >"
ACKNOWLEDGE = "XACK queue WORKERS new_id"

STREAMS = (
    Row("XADD stream * event", daily=BOTH, replies=only_type),
    Row("XADD stream MAXLEN ~ length * event", daily=BOTH, replies=only_type),
    Row("XADD stream MAXLEN length new_id event"),
    Row("XADD stream KEEPREF MAXLEN length new_id event", since=(8, 2)),
    Row("XADD queue DELREF MAXLEN length new_id event", after=READ, since=(8, 2)),
    Row("XADD queue ACKED MAXLEN length new_id event", before="XACK queue WORKERS oldest_id", after=READ, since=(8, 2)),
    Row("XLEN stream"),
    Row("XRANGE stream id + COUNT 10"),
    Row("XRANGE stream - +"),
    Row("XREVRANGE stream + - COUNT 10"),
    Row("XREAD COUNT 10 STREAMS stream id", daily=BOTH),
    Row("XDEL stream new_id", before="XADD stream new_id event"),
    on_a_copy("XTRIM key MINID middle_id", "stream", "XADD key new_id event"),
    Row("XDELEX stream ACKED IDS 1 new_id", before="XADD stream new_id event"),
    on_a_copy("XTRIM key MINID middle_id DELREF", "queue", "XADD key new_id event")._replace(since=(8, 2)),
    on_a_copy("XTRIM key MINID middle_id ACKED", "stream", "XGROUP CREATE key WORKERS $")._replace(since=(8, 2)),
    Row("XSETID stream new_id"),
    Row(READ, daily=BOTH, before=ADD, after=ACKNOWLEDGE, title="XREADGROUP of one entry"),
    Row(
        "XREADGROUP GROUP new ANN COUNT 100 STREAMS stream >",
        before="XGROUP CREATE stream new 0",
        after="XGROUP DESTROY stream new",
        title="XREADGROUP of up to 100 entries",
    ),
    Row(ACKNOWLEDGE, daily=BOTH, before=f"{ADD}; {READ}"),
    Row("XACKDEL queue WORKERS ACKED IDS 1 new_id", before=f"{ADD}; {READ}"),
    Row(
        "XREADGROUP GROUP WORKERS ANN COUNT 1 CLAIM ttl_ms STREAMS queue >",
        before=ADD,
        after=ACKNOWLEDGE,
        title="XREADGROUP with CLAIM of one new entry",
        since=(8, 4),
    ),
    Row(
        "XREADGROUP GROUP WORKERS BOB COUNT 10 CLAIM 0 STREAMS queue >",
        replies=only_type,
        title="XREADGROUP with CLAIM of 10 idle entries",
        since=(8, 4),
    ),
    Row("XPENDING queue WORKERS"),
    Row("XPENDING queue WORKERS - + 10", replies=only_type),
    Row("XCLAIM queue WORKERS BOB 0 id"),
    Row("XAUTOCLAIM queue WORKERS BOB 0 id COUNT 10"),
    Row("XGROUP CREATE stream new $", after="XGROUP DESTROY stream new"),
    Row("XINFO STREAM queue", replies=only_type),
    Row("XINFO GROUPS queue"),
    Row("XINFO CONSUMERS queue WORKERS", replies=only_type),
)


def in_a_keyspace(request: str, daily: tuple[str, ...] = (), replies: Comparison = exact, after: str = "") -> Row:
    """Return the row of a request to a database in which each member is a key."""
    return Row(request, daily=daily, replies=replies, after=after, stored="keyspace")


KEYS = (
    in_a_keyspace("DEL member", BOTH, after="SET member phrase"),
    in_a_keyspace("UNLINK member", after="SET member phrase"),
    in_a_keyspace("EXISTS member", BOTH),
    in_a_keyspace("TOUCH member"),
    in_a_keyspace("TYPE member"),
    in_a_keyspace("RENAME member new", after="RENAME new member"),
    in_a_keyspace("RENAMENX member new", after="RENAME new member"),
    in_a_keyspace("MOVE member 1", after="SELECT 1; MOVE member 0; SELECT 0"),
    in_a_keyspace("EXPIRE member ttl", BOTH),
    in_a_keyspace("PEXPIRE member ttl_ms", BOTH),
    in_a_keyspace("EXPIREAT member time"),
    in_a_keyspace("PEXPIREAT member time_ms"),
    in_a_keyspace("PERSIST member", after="EXPIRE member ttl"),
    in_a_keyspace("TTL member", BOTH, only_type),
    in_a_keyspace("PTTL member", replies=only_type),
    in_a_keyspace("EXPIRETIME member", replies=only_type),
    in_a_keyspace("PEXPIRETIME member", replies=only_type),
    in_a_keyspace("RANDOMKEY", replies=only_type),
    in_a_keyspace("KEYS *", replies=any_order),
    in_a_keyspace("KEYS pattern", replies=any_order),
    in_a_keyspace("SCAN 0 COUNT 100", replies=only_type),
    in_a_keyspace("SCAN 0 MATCH pattern COUNT 1000", replies=only_type),
    in_a_keyspace("DBSIZE"),
    in_a_keyspace("SWAPDB 0 1", after="SWAPDB 0 1"),
    Row("FLUSHDB", LARGE, before="MSET all_pairs"),
    Row("FLUSHALL", LARGE, before="MSET all_pairs"),
    Row("DEL key", before="HSET key all_pairs", title="DEL hash"),
    Row("DEL key", before="ZADD key all_scored", title="DEL zset"),
    *(Row(f"COPY {kind} key") for kind in ("string", "list", "hash", "set", "zset", "stream")),
    Row("SORT number_list"),
    Row("SORT list ALPHA LIMIT 0 10"),
    Row("SORT number_set DESC STORE key"),
    Row("SORT_RO list BY NOSORT GET *", stored="keyspace"),
    Row("OBJECT ENCODING hash", replies=only_type),
    Row("MEMORY USAGE hash", replies=only_type),
)

CONVERTED = {"string": (), "list": SMALL, "hash": SMALL, "set": SMALL, "zset": SMALL, "stream": BOTH}
"""The sizes at which Redis keeps a type in memory as it is in a file.  miniredis must convert each element."""
PLURALS = dict(zip(CONVERTED, ("strings", "lists", "hashes", "sets", "zsets", "streams"), strict=True))


def serialized(kind: str) -> tuple[Row, ...]:
    """Return the rows that write and read one type in the format of a snapshot."""
    keys = PLURALS[kind]
    sizes = CONVERTED[kind]
    return (
        Row(f"DUMP {kind}", replies=only_type, exception=sizes),
        Row("RESTORE key 0 payload", stored=kind, title=f"RESTORE {kind}", exception=sizes),
        Row("SAVE", stored=keys, title=f"SAVE {keys}", exception=sizes),
        Row("DEBUG RELOAD NOSAVE", before="SAVE", after="DBSIZE", stored=keys, title=f"load {keys}", exception=sizes),
    )


PERSISTENCE = (
    *(row for kind in CONVERTED for row in serialized(kind)),
    Row("SAVE", LARGE, stored="keyspace", title="SAVE keyspace"),
    Row("DEBUG RELOAD NOSAVE", LARGE, before="SAVE", after="DBSIZE", stored="keyspace", title="load keyspace"),
    Row("DEBUG LOADAOF", LARGE, after="DBSIZE", stored="keyspace hash zset", title="load AOF", directives=EVERYSEC),
)


def sets_in_a_transaction(count: int) -> Row:
    """Return the row of a pipeline of SETs, as redis-py sends it by default."""
    sets = "; ".join(f"SET member#{number} phrase#{number}" for number in range(count))
    return Row(f"MULTI; {sets}; EXEC", stored="keyspace", title=f"MULTI; {count:,} SETs; EXEC")


TRANSACTIONS = (
    Row("MULTI; INCR key; EXPIRE key ttl; EXEC", SMALL, daily=SMALL),
    sets_in_a_transaction(20)._replace(sizes=SMALL, daily=SMALL),
    sets_in_a_transaction(1000)._replace(sizes=LARGE),
    Row("WATCH string; GET string; MULTI; SET string text; EXEC"),
    Row("WATCH members; UNWATCH"),
    Row("MULTI; SET key phrase; DISCARD", SMALL),
)

SCRIPTS = (
    Row("EVAL limiter 1 key ttl", SMALL, daily=SMALL),
    Row("EVALSHA limiter_sha 1 key ttl", SMALL, daily=SMALL, before="SCRIPT LOAD limiter"),
    Row("EVAL unlock 1 key new", SMALL, daily=SMALL, before="SET key new"),
    Row("EVAL count_items 1 json"),
    Row("EVAL_RO read_list 1 list"),
    Row("EVALSHA_RO read_list_sha 1 list", before="SCRIPT LOAD read_list"),
    Row("SCRIPT LOAD limiter", SMALL),
    Row("FCALL LIMIT 1 key ttl", SMALL, before="FUNCTION LOAD REPLACE library"),
    Row("FCALL_RO READ 1 list", before="FUNCTION LOAD REPLACE library"),
)

PUBSUB = (
    Row("PUBLISH NEWS text", title="PUBLISH to nobody"),
    Row("PUBLISH NEWS text", daily=SMALL, subscribers=("SUBSCRIBE NEWS",), title="PUBLISH to a subscriber"),
    Row("PUBLISH NEWS text", subscribers=("SUBSCRIBE NEWS",) * 20, title="PUBLISH to 20 subscribers"),
    Row("PUBLISH NEWS text", subscribers=("PSUBSCRIBE N*",), title="PUBLISH to a pattern"),
    Row("SPUBLISH NEWS text", subscribers=("SSUBSCRIBE NEWS",), title="SPUBLISH to a subscriber"),
    Row("SUBSCRIBE new; UNSUBSCRIBE new", SMALL),
    Row("PSUBSCRIBE pattern; PUNSUBSCRIBE pattern", SMALL),
    Row("SSUBSCRIBE new; SUNSUBSCRIBE new", SMALL),
    Row("PUBSUB NUMSUB NEWS", SMALL),
)

SERVER = (
    Row("PING", SMALL, daily=SMALL),
    Row("ECHO text"),
    Row("SELECT 0", SMALL),
    Row("HELLO 2", SMALL, replies=only_type),
    Row("CLIENT SETNAME new", SMALL),
    Row("CLIENT LIST", SMALL, replies=only_type),
    Row("CONFIG GET MAXMEMORY", SMALL, replies=only_type),
    Row("SLOWLOG GET 0", SMALL),
    Row("TIME", SMALL, replies=only_type),
    in_a_keyspace("INFO", replies=only_type),
    in_a_keyspace("INFO MEMORY", replies=only_type),
    in_a_keyspace("INFO KEYSPACE", replies=only_type),
)

FAMILIES = {
    "strings": STRINGS,
    "bitmaps": BITMAPS,
    "HyperLogLogs": HYPERLOGLOGS,
    "lists": LISTS,
    "hashes": HASHES,
    "sets": SETS,
    "sorted sets": SORTED_SETS,
    "geo": GEO,
    "streams": STREAMS,
    "keys": KEYS,
    "persistence": PERSISTENCE,
    "transactions": TRANSACTIONS,
    "scripts": SCRIPTS,
    "pub/sub": PUBSUB,
    "server": SERVER,
}


class Cell(NamedTuple):
    """One row at one size."""

    family: str
    row: Row
    size: str

    @property
    def name(self) -> str:
        return f"{self.row.title or self.row.request}, {self.size}"

    @property
    def is_daily(self) -> bool:
        return self.size in self.row.daily

    @property
    def is_exception(self) -> bool:
        return self.size in self.row.exception

    @property
    def commands(self) -> set[str]:
        """The names of the commands that are timed."""
        return {request.split()[0] for request in self.row.request.split(";")}


CELLS = [Cell(family, row, size) for family, rows in FAMILIES.items() for row in rows for size in row.sizes]
