"""Released names of `lab.benchmarks.ratelimit_tables` and `cli.ratelimit_failover`, which is also a program."""

from statistics import median

from cli.bench import failover as main
from lab.bench.ratelimit.failover import Failure, trial
from lab.bench.ratelimit.rows import Results


def word(reached: bool) -> str:
    return "ok" if reached else "SHORT"


def bytes_words(results: Results, algorithm: str) -> str:
    return ", ".join(
        f"{key[0]} {min(counts):.0f}" for key, counts in results.bytes_a_key.items() if key[1] == algorithm
    )


async def measured(failure: Failure, trials: int) -> tuple[list[int], float]:
    found = [await trial(failure) for _ in range(trials)]
    return [int(each["lost"]) for each in found], median(each["rates"] for each in found)


if __name__ == "__main__":
    main()
