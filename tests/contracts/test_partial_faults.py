"""A cluster that is half broken stays steady, and says so.

One fault lasts for two virtual minutes: a cut link, a slow link or a slow disk.  After a time to settle:

1. The state stops changing.  The logged decisions are counted too, because polling misses a short flap.
2. Each client is served or gets the protocol's own error, unless the original would let it wait too.
3. The status is true, and a log names the cause once.

Each system has a file in partial_faults/ with its ROWS (frame.py).  Its PLANTED_BUGS are rows of a row's name, a change,
and a pattern for the violation.  Only a thorough run plays the rows without `in_ci`, and their bugs.
"""

import pkgutil
import re
from importlib import import_module

import pytest

from tests.contracts import partial_faults
from tests.contracts.partial_faults.frame import Run
from tests.effort import THOROUGH

pytestmark = pytest.mark.slow

FILES = {
    found.name: import_module(f"{partial_faults.__name__}.{found.name}")
    for found in pkgutil.iter_modules(partial_faults.__path__)
    if found.name not in ("frame", "__main__")
}
ROWS = {f"{file}: {row.name}": row for file, module in FILES.items() for row in module.ROWS}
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
