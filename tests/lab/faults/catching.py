"""The one test for all planted bugs.  Each server has it in a file of its own, so that the files can run in parallel."""

from itertools import chain

import pytest

from lab.faults.planted import error_of, search_from
from simulation.runner import run_seed
from tests.effort import THOROUGH


def catching(bugs, until, control=True, slow=()):
    """Return the test that each of `bugs` is caught.

    With `control`, a thorough run also checks that the seed passes without the bug.  Only a thorough run tries the
    bugs that `slow` names.  Each of them takes a long time to show.
    """
    assert set(slow) <= {bug.name for bug in bugs}

    @pytest.mark.parametrize("bug", [bug for bug in bugs if THOROUGH or bug.name not in slow], ids=lambda bug: bug.name)
    def test(bug):
        other_errors = []
        for seed in chain(*search_from(bug.seed)):
            failure = run_seed(bug.judge, seed, until=until, trace_lines=0).failure
            if bug.caught_in(failure):
                if control and THOROUGH:
                    assert run_seed(bug.needs, seed, until=until).failure is None
                return
            other_errors += [error_of(failure)] if failure else []
        pytest.fail(f"no seed from {bug.seed} on failed with {bug.verdict!r}; other errors: {other_errors[:3]}")

    return test
