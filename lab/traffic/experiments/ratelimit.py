"""The experiments of the rate limiter."""

from lab.traffic.experiments import Experiment
from lab.traffic.harness import Harness
from lab.traffic.ratelimit import ON_FAILURE, RateLimiter
from lab.traffic.snapshots import Holder


async def decisions(harness: Harness) -> list[Holder]:
    """Return the requests that the limiter has allowed, and those that it has denied with 429."""
    return [Holder("ratelimit", event, harness.flow.ledger.noted(event)) for event in ("allowed", "denied with 429")]


async def kill_the_store(harness: Harness) -> None:
    """Count the answers from the moment at which the limiter misses its store.  Earlier ones may still be on their way."""

    async def is_missed() -> bool:
        async with harness.client(RateLimiter) as limiter:
            return bool(await limiter.unsettled())

    ledger = harness.flow.ledger
    await harness.do("kill", "redis")
    await harness.until(is_missed, "the limiter notices that its store is down")
    before = set(ledger.noted("allowed"))
    await harness.hold(3, "The limiter decides without its store.")
    passed = set(ledger.noted("allowed")) - before
    harness.flow.counts["passed"] = len(passed)
    ledger.note("passed", *passed)


EXPERIMENTS = (
    Experiment(
        name="ratelimit-store",
        title="Kill its store",
        question="The limiter cannot count, because its Redis is dead.  How many requests pass?",
        setting=ON_FAILURE,
        values=("open", "closed"),
        fault="Redis is killed, and stays dead for 3 s.",
        play=kill_the_store,
        measure="passed",
        unit="requests pass without being counted",
        holders=decisions,
        legend="Red requests pass while Redis is dead.  A 503 is retried.  "
        "A 429 comes only while Redis runs, and each round has its own rules.",
        also=("failed", "requests are refused with 503"),
        lesson="A rule that fails open lets everybody pass, also an attacker.  A rule that fails closed lets nobody pass, "
        "not even an honest user.  Neither is right for every limit, so each rule chooses.",
        chapter="learn/2-ratelimit.md#the-store-dies",
        seconds=8,
    ),
)
