"""What a passed test has been through, and the reasons to doubt that it has tested anything."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence

from mini_infra.testing.simulating.runs import Outcome


def summary(outcomes: Sequence[Outcome]) -> str:
    """Return the number of seeds, their faults by kind, and the crashes of each host."""
    faults = Counter(kind for each in outcomes for kind in each.kinds)
    crashes: Counter[str] = Counter()
    for each in outcomes:
        crashes.update(each.crashes)
    seeds = _seeds(outcomes)
    if without_fault := sum(bool(each.empty_blocks) for each in outcomes):
        seeds += f" ({without_fault} met NO FAULT in a block)"
    return f"{seeds}; faults: {_listed(faults)}; crashes: {_listed(crashes)}"


def doubts(outcomes: Sequence[Outcome], run_without_faults: Callable[[], Outcome]) -> Iterator[str]:
    """Yield a sentence for each block that has met no fault in most seeds, and for each host that never got going.

    Under faults, even a correct host may crash at each start.  So the hosts are judged in a run without faults.
    """
    all_seeds = _seeds(outcomes)
    for block, seeds in Counter(block for each in outcomes for block in each.empty_blocks).items():
        if 2 * seeds > len(outcomes):
            yield f"The faults() at {block} met no fault in {seeds} of {all_seeds}.  Give it more work or time."
    suspects = Counter(
        host for each in outcomes for host, crashes in each.crashes.items() if crashes or host in each.not_going
    )
    if hosts := [host for host, seeds in suspects.items() if 2 * seeds > len(outcomes)]:
        calm = next((each for each in outcomes if not each.faults), None) or run_without_faults()
        yield from (f"The host {host} never got going: {why}" for host, why in calm.not_going.items() if host in hosts)


def _seeds(outcomes: Sequence[Outcome]) -> str:
    return "1 seed" if len(outcomes) == 1 else f"{len(outcomes)} seeds"


def _listed(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{name} {number}" for name, number in sorted(counts.items())) or "none"
