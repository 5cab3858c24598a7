"""The rules of expiry and eviction, as functions of plain values: when a key has expired, and which is evicted first.

Eviction removes the least recently used (LRU) or the least frequently used (LFU) keys.  Exact LRU would need a list of all
keys that is reordered at every access.  Redis keeps one number for each key instead, its *stamp* in `Database.touched`:

    LRU policies    seconds of the last use, wrapping at 24 bits
    LFU policies    minutes of the last use (16 bits) | uses on a logarithmic scale (8 bits)

Next: expiry.py and eviction.py apply these rules.  Source: Redis 7.2 `expire.c`, `evict.c`.
"""

from random import Random

LRU_BITS = 24
LRU_PERIOD_S = 1 << LRU_BITS
LFU_INITIAL = 5  # above 0, so that a new key is not the first to be evicted
LFU_MAX = 255  # the highest counter, and so also the mask that takes the counter out of a stamp
LFU_COUNTER_BITS = 8
LFU_PERIOD_MINUTES = 1 << 16
MINUTE_MS = 60_000


def is_expired(deadline_ms: int, now_ms: int) -> bool:
    """Return whether a key with this deadline has expired.  In the millisecond of its deadline, it still lives."""
    return deadline_ms < now_ms


def is_worth_searching(seen: int, expired: int, acceptable_percent: int) -> bool:
    """Return whether active expiry should go on, after `expired` of the last `seen` keys had expired."""
    return expired * 100 > seen * acceptable_percent


def badness(policy: str, stamp: int, deadline_ms: int, now_ms: int, decay_minutes: int) -> int:
    """Return a score for a key with this stamp and deadline.  The key with the highest score is evicted first."""
    if policy == "volatile-ttl":
        return -deadline_ms  # the key that expires first has the highest score
    if "lfu" in policy:
        counter = stamp & LFU_MAX
        return lfu_badness(counter, idle_periods(stamp, now_ms, decay_minutes))
    return idle_seconds(stamp, now_ms)


def lfu_badness(uses: int, idle_periods: int) -> int:
    """Return the score of a key under LFU: high if it was seldom used.  Each idle period takes one off its `uses`."""
    return LFU_MAX - max(uses - idle_periods, 0)


def lru_stamp(now_ms: int) -> int:
    """Return the LRU stamp of a key that is used at `now_ms`."""
    return (now_ms // 1000) % LRU_PERIOD_S


def idle_seconds(stamp: int, now_ms: int) -> int:
    """Return the seconds since a key with this LRU stamp was used."""
    return (now_ms // 1000 - stamp) % LRU_PERIOD_S


def lfu_stamp(counter: int, now_ms: int) -> int:
    """Return the LFU stamp of a key that is used at `now_ms`."""
    minute = (now_ms // MINUTE_MS) % LFU_PERIOD_MINUTES
    return (minute << LFU_COUNTER_BITS) | counter


def idle_periods(stamp: int, now_ms: int, decay_minutes: int) -> int:
    """Return for how many periods of `decay_minutes` a key with this LFU stamp was not used.  With 0, no period ends."""
    if not decay_minutes:
        return 0
    last_use_minute = stamp >> LFU_COUNTER_BITS
    idle_minutes = (now_ms // MINUTE_MS - last_use_minute) % LFU_PERIOD_MINUTES
    return idle_minutes // decay_minutes


def use_counter(stamp: int, now_ms: int, decay_minutes: int) -> int:
    """Return the counter of an LFU stamp, less one for every `decay_minutes` without a use.  With 0, it never falls."""
    counter = stamp & LFU_MAX
    decay = idle_periods(stamp, now_ms, decay_minutes)
    return counter - decay if counter > decay else 0


def after_a_use(counter: int, log_factor: int, random: Random) -> int:
    """Return an LFU counter after one more use.  The higher it is, the smaller is the chance that it grows."""
    if counter >= LFU_MAX:
        return counter
    steps_above_initial = max(counter - LFU_INITIAL, 0)
    chance = 1 / (steps_above_initial * log_factor + 1)
    if random.random() < chance:
        return counter + 1
    return counter
