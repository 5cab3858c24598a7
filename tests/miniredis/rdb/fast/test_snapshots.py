"""With and without `fast-paths`, a snapshot has the same bytes, and loads as the same data or with the same error."""

from random import Random

import pytest

from miniredis.rdb import listpack, snapshots, streams
from miniredis.rdb.corruption import Corrupt
from miniredis.rdb.fast import listpack as fast_listpack
from miniredis.rdb.fast import streams as fast_streams
from miniredis.rdb.format import RdbError
from miniredis.rdb.values import make_hash
from miniredis.rdb.writer import Encoding
from miniredis.values.streams import Stream
from tests.effort import THOROUGH
from tests.miniredis.engine_fixtures import Redis
from tests.miniredis.rdb.keyspaces import LIMITS, reader, saved, shape

SEEDS = range(60 if THOROUGH else 4)
EDGES = [b"", b"-", b"-0", b"0", b"00", b"07", b"-5", b"%d", b"a\r\nb", b"\r", b"\n", b"\xff", b"1.5", b"9" * 19]


@pytest.fixture(autouse=True)
def runs_from_the_first_key(monkeypatch):
    monkeypatch.setattr(snapshots, "RUNS_FROM", 0)


def word(random):
    """Return a text, or a number at a border between two encodings."""
    kind = random.random()
    if kind < 0.1:
        return random.choice(EDGES)
    if kind < 0.4:
        return b"%d" % (random.choice([1, 1, 1, -1]) * 2 ** random.randrange(66) - random.randrange(2))
    if kind < 0.42:
        return b"ab" * random.choice([32, 100, 3000, 10_000])
    return bytes(random.choices(b"ab%", k=random.choice([1, 5, 12, 36, 37, 63])))


def add_a_stream(redis, random, key):
    """Add a stream.  In some, an entry has other fields or line ends, or is deleted."""
    names = [word(random)[:9] for _ in range(random.randrange(1, 4))]
    irregular = random.choice([0, 0, 0.2])
    ms, sequence = random.choice([(1, 0), (1_790_000_000_000, 5), (1, 2**64 - 99)])
    for _ in range(random.randrange(1, 20)):
        step = random.choice([0, 0, 1, 5000, 2**63 * (ms < 2**62 and random.random() < irregular)])
        ms, sequence = (ms + step, 0) if step else (ms, sequence + 1)
        some = [word(random)] if random.random() < irregular else names
        redis("XADD", key, f"{ms}-{sequence}", *(part for name in some for part in (name, word(random)[:70])))
        if random.random() < irregular:
            redis("XDEL", key, f"{ms}-{sequence}")


def filled(random, keys, **settings):
    """Return a server with small keys of all types."""
    redis = Redis(**settings)
    for number in range(keys):
        key = random.choice([b"%d", b"key:%d", b"k" * 70 + b"%d"]) % number
        words = [word(random) for _ in range(2 * random.randrange(1, 5))]
        match random.randrange(7):
            case 0:
                redis("SET", key, words[0])
            case 1:
                redis("HSET", key, *words)
            case 2:
                redis("HSET", key, *(part for field in range(40) for part in (field, words[0][:9])))
            case 3:
                redis("RPUSH", key, *words)
            case 4:
                redis("SADD", key, *random.choice([words, [1, 70_000]]))
            case 5:
                redis("ZADD", key, *(part for each in words for part in (random.uniform(-1e9, 1e9), each)))
            case 6:
                add_a_stream(redis, random, key)
        if random.random() < 0.3:
            redis("PEXPIRE", key, random.choice([500, 10**7]))
    return redis


def snapshot(redis, fast_paths, version=10):
    redis.engine.settings.fast_paths = fast_paths
    return b"".join(snapshots.snapshot(redis.engine, version=version))


def described(value):
    if type(value) is Stream:
        return [[block.read(), *(getattr(block, name) for name in block.__slots__[1:])] for block in value.blocks]
    return shape(value)


def outcome(data, fast_paths, piece=1 << 20, keep_expired=False, **settings):
    """Load `data` a second after it was saved.  Return all that a server then holds, or the error."""
    redis = Redis(fast_paths=fast_paths, **settings)
    redis.advance(1000)
    redis("PING")
    loading = snapshots.Loading(
        redis.engine, reader(data, piece, size=len(data), verify=False), keep_expired=keep_expired
    )
    try:
        for _ in loading.steps():
            pass
    except RdbError as error:
        return "a key twice" if "twice" in error.reason and ": " not in error.reason else str(error)
    keys = [
        (key, described(value), at_ms, database.touched[key], database.sizes.get(key))
        for database in redis.engine.databases
        for key, value, at_ms in database.items()
    ]
    return keys, loading.keys_loaded, loading.keys_expired, loading.notices


@pytest.mark.heavy
@pytest.mark.parametrize("seed", SEEDS)
def test_both_paths_write_the_same_bytes_and_load_the_same_data(seed):
    random = Random(seed)
    policy = ["noeviction", "allkeys-lru", "allkeys-lfu"][seed % 3]
    settings = {"maxmemory_policy": policy, "maxmemory": 2**30}
    redis = filled(random, 300, **settings)
    version = 10 + seed % 2
    data = snapshot(redis, True, version)
    assert data == snapshot(redis, False, version)
    for piece, keep_expired in ((1 << 20, False), (777, False), (1 << 20, True)):
        expected = outcome(data, False, piece, keep_expired, **settings)
        assert outcome(data, True, piece, keep_expired, **settings) == expected
        assert expected[1] + expected[2] == 300 and bool(expected[2]) != keep_expired


@pytest.mark.heavy
@pytest.mark.parametrize("seed", SEEDS)
def test_a_corrupt_file_gives_the_same_data_or_the_same_error(seed):
    random = Random(seed)
    data = snapshot(filled(random, 14, rdbcompression=bool(seed % 2), hash_max_listpack_entries=30), True)
    for _ in range(150):
        at = random.randrange(60, len(data))
        corrupt = data[:at] + random.randbytes(1) + data[at + 1 :] if random.random() < 0.9 else data[:at]
        assert outcome(corrupt, True) == outcome(corrupt, False), at


def hashes(keys):
    return saved({0: [(key, make_hash([b"name", b"amber"], LIMITS), None) for key in keys]}, Encoding())


def test_many_small_keys_take_few_steps():
    data = hashes(b"user:%d" % number for number in range(2000))
    steps = {
        fast: len(list(snapshots.Loading(Redis(fast_paths=fast).engine, reader(data)).steps()))
        for fast in (True, False)
    }
    assert steps[True] < 40 < 2000 < steps[False]


@pytest.mark.parametrize("between", [0, 2000], ids=["in one run", "in two runs"])
def test_a_key_that_comes_twice_is_refused(between):
    keys = [b"first", b"twice", *(b"user:%d" % number for number in range(between)), b"twice"]
    assert outcome(hashes(keys), True) == "a key twice"


def test_a_client_that_waits_for_a_loaded_list_is_woken():
    source = Redis()
    for key in ("a", "b", "jobs"):
        source("RPUSH", key, "job")
    redis = Redis()
    redis("BLPOP", "jobs", 0, client=redis.connect())
    list(snapshots.Loading(redis.engine, reader(snapshot(source, True))).steps())
    assert redis.engine.ready == [(redis.engine.databases[0], b"jobs")]


def result(function, *arguments):
    try:
        return function(*arguments)
    except Corrupt as corruption:
        return corruption.args


def one_byte_changed(data, random):
    for at in range(len(data)):
        for byte in (data[at] - 1 & 255, data[at] + 1 & 255, random.randrange(256)):
            yield data[:at] + bytes([byte]) + data[at + 1 :]
        yield data[:at]


@pytest.mark.parametrize("seed", SEEDS)
def test_a_listpack_is_written_alike(seed):
    random = Random(seed)
    for _ in range(20):
        values = [word(random)[:70] for _ in range(random.randrange(6))]
        assert fast_listpack.encode(values) == listpack.encode(values)


def test_a_listpack_with_too_many_entries_to_count_is_written_and_read():
    values = [b"a"] * (listpack.COUNT_UNKNOWN + 1)
    data = fast_listpack.encode(values)
    assert (data, listpack.decode(data)) == (listpack.encode(values), values)


def test_a_block_with_any_byte_changed_is_read_alike_or_left_to_the_plain_path():
    redis = Redis()
    for entry_id in ("5-1", "5-2", "6-0", "900-0"):
        redis("XADD", "events", entry_id, "100%", "amber", "total", 70_000)
    [block] = redis.engine.databases[0].values[b"events"].blocks
    id_bytes = block.first_id.to_bytes(16)
    data = fast_streams.listpack_of(block)
    assert data == streams._listpack_of(block)
    assert fast_streams.read_block(id_bytes, data, block.first_id) is None
    assert fast_streams.read_block(id_bytes, data, 0).read() == block.read()
    for corrupt in one_byte_changed(data, Random(1)):
        if found := fast_streams.read_block(id_bytes, corrupt, 0):
            assert found.read() == streams._read_block(id_bytes, corrupt, 0).read()
