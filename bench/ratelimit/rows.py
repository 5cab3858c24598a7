"""`mini bench ratelimit`: decisions per second and bytes per key, beside the popular Python limiters.

The contestants are ours, `limits`, `throttled-py` and `pyrate-limiter`, whose versions are printed.  They are measured
in one process, over Redis, and around an ASGI application.  Each measurement is a fresh child (child.py), so
that none inherits another's memory or garbage.

    one key        the state is in the CPU's cache: what the code itself costs
    many keys      a million keys in random order: what the memory costs too, and bytes a key
    over Redis     a blocking caller; with asyncio one at a time, 64 at once, and batches of 64; on redis-server and on ours
    attack         ten million keys that are all new, in a table that may hold a hundred thousand
    middleware     microseconds that our ASGI middleware adds to an empty application
    idempotency    the same for the idempotency middleware, with a store in the process

Each contestant is a few lines of Python that define `hit(key)`, as its library's documentation recommends.
"""

import json
import statistics
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from importlib import metadata, util
from itertools import product
from typing import Any

from bench.machine import facts
from bench.printer import MINI, RATIOS, Aim, Line, compared, heading, judged, medians, paragraph, table
from bench.runner import Note, Samples, may_be_absent, turns
from serving.installing import install_command
from tooling.processes import redis
from tooling.processes.child import environment, our_program

ONE_KEY_LIMIT = (1000, 1)
"""The limit as (hits, seconds).  Most hits are denied."""
MANY_KEYS_LIMIT = (10, 3600)
"""With this limit no hit is denied, and no key expires during the measurement."""
CHILD_DEADLINE_S = 600
ALGORITHMS = ("gcra", "token_bucket", "leaking_bucket", "fixed_window", "sliding_window_log", "sliding_window_counter")
IN_REDIS = ("gcra", "fixed_window", "sliding_window_counter", "sliding_window_log")
OTHERS = ("limits", "throttled-py", "pyrate-limiter")
BYTES_MAX, BYTES_MAX_ELSE = {"gcra": 210, "fixed_window": 210, "sliding_window_log": None}, 260
"""The aims for the memory of a key."""
MIDDLEWARE_MAX_US = 15.0


@dataclass(frozen=True)
class Contestant:
    """A library and one of its algorithms."""

    library: str
    algorithm: str
    setup: str
    """Python source that defines `hit(key)`, which is async for the job `callers`.  It may use LIMIT, SECONDS and REDIS."""
    module: str = ""
    """What must be installed."""

    @property
    def there(self) -> bool:
        return not self.module or util.find_spec(self.module) is not None


def ours(algorithm: str) -> Contestant:
    setup = f"""
from ratelimit import Limit, Limiter, MemoryStore
hit = Limiter(Limit(LIMIT, 1000 * SECONDS, algorithm={algorithm!r}), MemoryStore(max_keys=2_000_000)).hit
"""
    return Contestant("mini", algorithm, setup)


def of_limits(algorithm: str, strategy: str) -> Contestant:
    setup = f"""
import functools, limits, limits.strategies
strategy = limits.strategies.{strategy}(limits.storage.MemoryStorage())
hit = functools.partial(strategy.hit, limits.RateLimitItemPerSecond(LIMIT, SECONDS))
"""
    return Contestant("limits", algorithm, setup, "limits")


def of_throttled(algorithm: str, using: str) -> Contestant:
    setup = f"""
import datetime, throttled
store = throttled.MemoryStore(options={{"MAX_SIZE": 2_000_000}})
quota = throttled.rate_limiter.per_duration(datetime.timedelta(seconds=SECONDS), LIMIT, burst=LIMIT)
hit = throttled.Throttled(using={using!r}, quota=quota, store=store).limit
"""
    return Contestant("throttled-py", algorithm, setup, "throttled")


PYRATE = """
from pyrate_limiter import {what}, Limiter, Rate
limiter = Limiter({bucket})
def hit(key): return limiter.try_acquire(key, blocking=False)
"""

IN_PROCESS = (
    *map(ours, ALGORITHMS),
    of_limits("fixed_window", "FixedWindowRateLimiter"),
    of_limits("sliding_window_log", "MovingWindowRateLimiter"),
    of_limits("sliding_window_counter", "SlidingWindowCounterRateLimiter"),
    of_throttled("gcra", "gcra"),
    of_throttled("token_bucket", "token_bucket"),
    of_throttled("leaking_bucket", "leaking_bucket"),
    of_throttled("fixed_window", "fixed_window"),
    of_throttled("sliding_window_counter", "sliding_window"),
    Contestant(
        "pyrate-limiter",
        "sliding_window_log",
        PYRATE.format(what="InMemoryBucket", bucket="InMemoryBucket([Rate(LIMIT, 1000)])"),
        "pyrate_limiter",
    ),
)
ONE_KEY_ONLY = ("pyrate-limiter",)
"""The libraries whose users must write the code for one bucket per key themselves."""

OUR_STORE = """
from ratelimit import Ask, Limit
from ratelimit.stores.redis_link import RedisLink
from ratelimit.stores.redis import RedisStore
store, limit = RedisStore(RedisLink(REDIS)), Limit(LIMIT, 1000, algorithm={algorithm!r})
"""
OUR_LINK = OUR_STORE + "async def hit(key): return (await store.hit([Ask(limit, key)]))[0]"
OUR_BATCHES = OUR_STORE + "async def hit_each(keys): return await store.hit_each([[Ask(limit, key)] for key in keys])"
OUR_SYNC = """
from ratelimit import Limit, Limiter, SyncRedisStore
hit = Limiter(Limit(LIMIT, 1000, algorithm={algorithm!r}), SyncRedisStore.from_url(REDIS)).hit
"""
LIMITS_SYNC = """
import functools, limits, limits.strategies
storage = limits.storage.storage_from_string(REDIS)
hit = functools.partial(limits.strategies.{strategy}(storage).hit, limits.RateLimitItemPerSecond(LIMIT))
"""
LIMITS_ASYNC = """
import functools, limits, limits.aio.strategies
storage = limits.storage.storage_from_string("async+" + REDIS, implementation="redispy")
hit = functools.partial(limits.aio.strategies.{strategy}(storage).hit, limits.RateLimitItemPerSecond(LIMIT))
"""
THROTTLED_SYNC = """
import throttled
store = throttled.RedisStore(server=REDIS)
hit = throttled.Throttled(using={using!r}, quota=throttled.rate_limiter.per_sec(LIMIT, burst=LIMIT), store=store).limit
"""
THROTTLED_ASYNC = THROTTLED_SYNC.replace("import throttled\n", "import throttled.asyncio as throttled\n")

STRATEGIES = {
    "fixed_window": "FixedWindowRateLimiter",
    "sliding_window_counter": "SlidingWindowCounterRateLimiter",
    "sliding_window_log": "MovingWindowRateLimiter",
}
USING = {"gcra": "gcra", "fixed_window": "fixed_window", "sliding_window_counter": "sliding_window"}
"""What `limits` and `throttled-py` call the algorithms that they have in Redis."""


def _in_redis(mini: str, limits: str, throttled: str) -> tuple[Contestant, ...]:
    """Return each algorithm of each library, given their setups for one kind of caller."""
    return (
        *(Contestant(MINI, name, mini.format(algorithm=name), "redis") for name in IN_REDIS),
        *(Contestant("limits", name, limits.format(strategy=word), "limits") for name, word in STRATEGIES.items()),
        *(Contestant("throttled-py", name, throttled.format(using=word), "throttled") for name, word in USING.items()),
    )


OVER_REDIS_SYNC = _in_redis(OUR_SYNC, LIMITS_SYNC, THROTTLED_SYNC)
OVER_REDIS_ASYNC = _in_redis(OUR_LINK, LIMITS_ASYNC, THROTTLED_ASYNC)
IN_BATCHES = tuple(Contestant(MINI, name, OUR_BATCHES.format(algorithm=name)) for name in IN_REDIS)

ATTACKED = """
from ratelimit import Limit, Limiter, MemoryStore
limiter = Limiter(Limit(10, 3_600_000), MemoryStore(max_keys=100_000))
hit = limiter.hit
"""
BARE_APP = """
async def app(scope, receive, send):
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": b"ok"})
"""
LIMITED_APP = f"""{BARE_APP}
from ratelimit.asgi import RateLimitMiddleware
from ratelimit.stores.memory import MemoryStore
from ratelimit.config.rules_file import read_rules
rules = read_rules('[[rules]]\\nname = "each"\\nwho = "ip"\\nlimit = "1000000 per second"\\n')
app = RateLimitMiddleware(app, rules, MemoryStore())
"""
IDEMPOTENT_APP = """
import itertools, time
from ratelimit.idempotency import IdempotencyMiddleware, MemoryStore, anyone
guarded, numbers = IdempotencyMiddleware(app, MemoryStore(lambda: int(time.time() * 1000)), anyone), itertools.{numbers}
def app(scope, receive, send):
    scope.update(method={method!r}, headers=[*scope["headers"], (b"idempotency-key", b'"%d"' % next(numbers))])
    return guarded(scope, receive, send)
"""
IDEMPOTENT = (
    Contestant("bare", "", BARE_APP),
    Contestant(MINI, "a first request", BARE_APP + IDEMPOTENT_APP.format(method="POST", numbers="count()")),
    Contestant(MINI, "a replay", BARE_APP + IDEMPOTENT_APP.format(method="POST", numbers="repeat(1)")),
    Contestant(MINI, "a GET", BARE_APP + IDEMPOTENT_APP.format(method="GET", numbers="repeat(1)")),
)


@dataclass(frozen=True)
class Size:
    """The number of rounds, and the size of each measurement."""

    rounds: int
    one_key_hits: int
    keys: int
    redis_hits: int
    attackers: int
    requests: int


FULL = Size(rounds=3, one_key_hits=1_000_000, keys=1_000_000, redis_hits=20_000, attackers=10_000_000, requests=100_000)
QUICK = Size(rounds=1, one_key_hits=200_000, keys=200_000, redis_hits=5_000, attackers=1_000_000, requests=20_000)


@dataclass
class Results:
    """(section, library, algorithm) → a figure for each round."""

    size: Size
    rates: dict[tuple[str, str, str], list[float]] = field(default_factory=dict)
    bytes_a_key: dict[tuple[str, str], list[float]] = field(default_factory=dict)
    attack: dict[str, float] = field(default_factory=dict)
    versions: dict[str, str] = field(default_factory=dict)
    absent: dict[str, str] = field(default_factory=dict)
    attack_rounds: Samples = field(default_factory=Samples)  # `attack` has their medians

    def rate(self, section: str, library: str, algorithm: str) -> float | None:
        """Return the median of the decisions per second, or None."""
        found = self.rates.get((section, library, algorithm))
        return statistics.median(found) if found else None


def measure(job: str, contestant: Contestant, **numbers: Any) -> dict[str, float]:
    """Run one child, and return its figures.  If it fails, raises RuntimeError with the end of its stderr."""
    limit = MANY_KEYS_LIMIT if job == "many_keys" else ONE_KEY_LIMIT
    text = json.dumps({"job": job, "setup": contestant.setup, "limit": limit, "who": contestant.algorithm, **numbers})
    ended = subprocess.run(
        our_program("bench.ratelimit.child"), env=environment(),
        input=text, capture_output=True, text=True, timeout=CHILD_DEADLINE_S, check=False,
    )  # fmt: skip
    if ended.returncode:
        raise RuntimeError("\n".join(ended.stderr.splitlines()[-3:]))
    figures: dict[str, float] = json.loads(ended.stdout)
    return figures


def run(size: Size, note: Note, wanted: Sequence[str] = ()) -> Results:
    """Measure all sections, or those whose names begin with one of `wanted`.  A name's comma is left out there."""
    results = Results(size)
    for package in ("limits", "throttled-py", "pyrate-limiter", "redis", "hiredis"):
        try:
            results.versions[package] = metadata.version(package)
        except metadata.PackageNotFoundError:
            results.absent[package] = f"not installed: {install_command(package)}"
    with ExitStack() as held:
        servers = {
            "redis-server": started(redis.redis_server, held, results),
            "miniredis": started(redis.mini_redis, held, results),
        }
        rows = {
            f"{section}: {contestant.library} {contestant.algorithm} ({job['job']})": (section, contestant, job)
            for section, contestant, job in jobs(size, servers)
            if not wanted or section.replace(",", "").startswith(tuple(wanted))
        }
        for _, title, _ in turns(size.rounds, {title: title for title in rows}, ["a new child"], note):
            section, contestant, job = rows[title]
            try:
                keep(results, section, contestant, measure(**job, contestant=contestant))
            except RuntimeError as error:
                results.absent[title] = str(error)
    return results


def started(server: Callable[..., Any], held: ExitStack, results: Results) -> str | None:
    """Start a server that runs until `held` ends, and return its URL.  If it is missing, note that and return None."""
    with may_be_absent(server.__name__, results.absent):
        return f"redis://127.0.0.1:{held.enter_context(server('--appendonly', 'no')).port}"
    return None


def jobs(size: Size, servers: dict[str, str | None]) -> Iterator[tuple[str, Contestant, dict[str, Any]]]:
    """Yield (section, contestant, the job for its child), in the order of a round."""
    for contestant in IN_PROCESS:
        if contestant.there:
            yield "one key", contestant, {"job": "one_key", "hits": size.one_key_hits}
            if contestant.library not in ONE_KEY_ONLY:
                yield "many keys", contestant, {"job": "many_keys", "keys": size.keys}
    for name, address in servers.items():
        if address is None:
            continue
        told = {"redis": address, "hits": size.redis_hits}
        for contestant in (each for each in OVER_REDIS_SYNC if each.there):
            yield f"{name}, blocking", contestant, {"job": "in_turn", **told}
        for contestant in (each for each in OVER_REDIS_ASYNC if each.there):
            yield f"{name}, one at a time", contestant, {"job": "callers", "callers": 1, **told}
            yield f"{name}, 64 callers", contestant, {"job": "callers", "callers": 64, **told}
        for contestant in IN_BATCHES:
            yield f"{name}, batches of 64", contestant, {"job": "batches", **told}
    yield "attack", Contestant("mini", "gcra", ATTACKED), {"job": "attack", "keys": size.attackers}
    yield "middleware", Contestant("bare", "", BARE_APP), {"job": "requests", "hits": size.requests}
    yield "middleware", Contestant("mini", "gcra", LIMITED_APP), {"job": "requests", "hits": size.requests}
    for contestant in IDEMPOTENT:
        yield "idempotency", contestant, {"job": "requests", "hits": size.requests}


def keep(results: Results, section: str, contestant: Contestant, figures: dict[str, float]) -> None:
    """Add the figures of one child to `results`."""
    key = (section, contestant.library, contestant.algorithm)
    if section == "attack":
        results.attack_rounds.add(**figures)
        results.attack = {name: statistics.median(results.attack_rounds.of(name)) for name in figures}
    else:
        results.rates.setdefault(key, []).append(figures["rate"])
    if "bytes_a_key" in figures:
        results.bytes_a_key.setdefault(key[1:], []).append(figures["bytes_a_key"])


def lines(results: Results) -> list[str]:
    """Return the whole report."""
    versions = ", ".join(f"{name} {version}" for name, version in results.versions.items())
    method = f"Medians of {results.size.rounds} interleaved rounds. {RATIOS} Libraries: {versions}."
    out = heading(method, results.absent)
    out += in_process(results, "one key", 2.0) + in_process(results, "many keys", 2.5)
    out += over_redis(results, "redis-server") + over_redis(results, "miniredis")
    return out + attack(results) + middleware(results)


def in_process(results: Results, section: str, aim: float) -> list[str]:
    """Return the table of one section.  `aim` is a multiple of the fastest other library that has the algorithm."""
    found = {}
    many = section == "many keys"
    for algorithm in ALGORITHMS:
        measured = _with_fastest(results, section, algorithm)
        most = BYTES_MAX.get(algorithm, BYTES_MAX_ELSE)
        aims = [Aim("rates", aim, True, "fastest"), *([Aim("memory_bytes", most)] if most else [])]
        for name, samples in measured.items():
            if many and (counts := results.bytes_a_key.get((name, algorithm))):
                samples.add(memory_bytes=min(counts))
        found[algorithm] = compared(measured, "rates", "fastest") | {"fastest": None}
        found[algorithm] |= medians(measured, "memory_bytes", "bytes") | judged(measured, *aims)
    keys = f"{results.size.keys:,} keys; and the least bytes a key of any round" if many else "one key"
    return table(f"Decisions a second in one process, with {keys}.", found)


def over_redis(results: Results, server: str) -> list[str]:
    """Return the table of one server.  A line compares one algorithm, with one kind of caller, in all libraries."""
    aims = {"blocking": 1, "one at a time": 1, "64 callers": 6, "batches of 64": None}
    found = {}
    for (kind, aim), algorithm in product(aims.items(), IN_REDIS):
        measured = _with_fastest(results, f"{server}, {kind}", algorithm)
        line = compared(measured, "rates", "fastest") | {"fastest": None}
        found[f"{kind}: {algorithm}"] = line | (judged(measured, Aim("rates", aim, True, "fastest")) if aim else {})
    return table(f"Decisions a second over {server}. All callers but the blocking one use asyncio.", found)


def _with_fastest(results: Results, section: str, algorithm: str) -> dict[str, Samples]:
    """Return the rates of each library for one algorithm, and those of the fastest other library again as `fastest`."""
    measured = {name: Samples(rates=results.rates.get((section, name, algorithm), [])) for name in (MINI, *OTHERS)}
    fastest = max((measured[name] for name in OTHERS), key=lambda each: each.median("rates") or 0)
    return measured | {"fastest": Samples(rates=fastest.of("rates"))}


def attack(results: Results) -> list[str]:
    """Return what the attack has shown."""
    if not (found := results.attack):
        return []
    return paragraph(
        f"An attack with {found['keys']:,.0f} new keys on a table of 100,000: {found['rate']:,.0f} decisions a second, and "
        f"{found['grown_bytes'] / 1e6:.1f} MB more memory. Of every thousandth decision, the slowest took "
        f"{found['slowest_us']:.0f} µs. Of {found['debtors']:.0f} callers that had used up their limit, "
        f"{found['debtors_still_denied']:.0f} are still denied."
    )


def middleware(results: Results) -> list[str]:
    """Return the table of the time that the two ASGI middlewares add to a request."""
    found = dict[str, Line]()
    for section, name, case in results.rates:
        rate = results.rate(section, name, case)
        bare = results.rate(section, "bare", "")
        if name == MINI and rate and bare:
            added = 1e6 / rate - 1e6 / bare
            aims = [Aim("added_us", MIDDLEWARE_MAX_US)] if section == "middleware" else []
            found[f"{section}, {case}"] = {"bare application": 1e6 / bare, "added": added}
            found[f"{section}, {case}"] |= judged({MINI: Samples(added_us=[added])}, *aims)
    return table("Microseconds for an ASGI request. A round has five runs, and the fastest counts.", found)


def as_json(results: Results) -> dict[str, Any]:
    """Return every figure of every round, to be saved as JSON."""
    return facts() | {
        "versions": results.versions,
        "rates": {" / ".join(key): rates for key, rates in results.rates.items()},
        "bytes_a_key": {" / ".join(key): counts for key, counts in results.bytes_a_key.items()},
        "attack": results.attack,
        "absent": results.absent,
    }
