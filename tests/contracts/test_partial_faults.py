"""A cluster that is half broken stays steady, and says so.

One fault lasts for two virtual minutes: a cut link, a slow link or a slow disk.  After a time to settle:

1. The state stops changing.  The logged decisions are counted too, because polling misses a short flap.
2. Each client is served or gets the protocol's own error, unless the original would let it wait too.
3. The status is true, and a log names the cause once.

Each system has a file in partial_faults/ with its ROWS (frame.py).  Its PLANTED_BUGS are rows of a row's name, a change,
and a pattern for the violation.  Only a thorough run plays the rows without `in_ci`, and their bugs.
"""

import re

import pytest

from tests.contracts.partial_faults.frame import Run
from tests.contracts.partial_faults.rows import FILES, ROWS
from tests.effort import THOROUGH

pytestmark = pytest.mark.slow

CHOSEN = [name for name, row in ROWS.items() if row.in_ci or THOROUGH]
BUGS = [
    pytest.param(f"{file}: {name}", change, violation, id=f"{file}: {name}")
    for file, module in FILES.items()
    for name, change, violation in getattr(module, "PLANTED_BUGS", ())
    if ROWS[f"{file}: {name}"].in_ci or THOROUGH
]


@pytest.mark.parametrize("name", CHOSEN)
def test_a_system_settles_under_a_lasting_fault(name):
    run = Run(ROWS[name])
    assert run.violations() == [], run.timeline()


@pytest.mark.parametrize(("name", "change", "violation"), BUGS)
def test_the_contract_catches_a_planted_bug(name, change, violation):
    with change.applied():
        run = Run(ROWS[name])
    assert re.search(violation, "\n".join(run.violations()))
