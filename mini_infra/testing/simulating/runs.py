"""What pytest asks of the worker, and what it gets back."""

import os
import re
from argparse import ArgumentTypeError
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, Self


class Run(NamedTuple):
    """A seed, and the numbers of those of its faults that happen.  None stands for all of them."""

    seed: int
    faults: Sequence[int] | None = None

    def __str__(self) -> str:
        return f"{self.seed}" if self.faults is None else f"{self.seed}:{','.join(map(str, self.faults))}"

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read what `str` has written: `7`, `7:2,5`, or `7:` for no faults."""
        if not re.fullmatch(r"[0-9]+(:([0-9]+(,[0-9]+)*)?)?", text):
            raise ArgumentTypeError(f"{text!r} is neither a seed (7) nor a seed with the numbers of faults (7:2,5)")
        seed, colon, faults = text.partition(":")
        return cls(int(seed), [int(each) for each in faults.split(",") if each] if colon else None)


class Outcome(NamedTuple):
    """How a run has ended.

    verdict   passed, failed, skipped, xfailed, or refused: the test cannot be simulated, whatever the seed
    text      what has gone wrong, and where
    cause     equal for two runs that have failed in the same way
    faults    the numbers of the faults that have happened
    hashes    of the trace, after each virtual second and at the end

    kinds          the kind of each fault, by seed or by hand
    empty_blocks   the source lines of the `sim.faults()` blocks that have met no fault
    crashes        how often each host of the application has crashed
    not_going      the hosts that never got going, each with the reason
    doubts         a sentence for each caught check, and for a stale import
    """

    verdict: str
    text: str = ""
    cause: str = ""
    story: Sequence[str] = ()
    faults: Sequence[int] = ()
    hashes: Sequence[str] = ()
    printed: str = ""
    kinds: Sequence[str] = ()
    empty_blocks: Sequence[str] = ()
    crashes: Mapping[str, int] = {}
    not_going: Mapping[str, str] = {}
    doubts: Sequence[str] = ()


def name_in_file(item: Any) -> str:
    """Return the id of a pytest item without its file."""
    return "::".join(node.name for node in item.listchain() if node.path == item.path and "::" in node.nodeid)


def name_to_type(item: Any) -> str:
    """Return the argument that selects a pytest item, from the folder in which pytest was started."""
    return f"{os.path.relpath(item.path, item.config.invocation_params.dir)}::{name_in_file(item)}"


def seeds_in(text: str) -> range:
    """Return the seeds that `100` or `30-59` stand for."""
    found = re.fullmatch(r"([0-9]+)(?:-([0-9]+))?", text)
    if found and (seeds := range(int(found[1]), int(found[2]) + 1) if found[2] else range(int(found[1]))):
        return seeds
    raise ArgumentTypeError(f"{text!r} is neither a count of seeds (100) nor a range (30-59)")
