"""The six classic bugs of docs/simulating.md are found, and their fixed variants pass."""

from tests.effort import THOROUGH
from tests.testing.simulating.project import ROOT, run_pytest


def test_each_wrong_variant_fails_under_some_seed():
    for seeds in ("0-29", "30-59", "60-89") if THOROUGH else ("0-29",):
        said = run_pytest(ROOT, "docs/examples/simulated", "-m", "xfail", f"--mini-seeds={seeds}")
        assert "6 xfailed" in said, said


def test_each_fixed_variant_passes_its_first_seeds():
    said = run_pytest(ROOT, "docs/examples/simulated", "-m", "not xfail", f"--mini-seeds={100 if THOROUGH else 1}")
    assert "5 passed" in said, said
