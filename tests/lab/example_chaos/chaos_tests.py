"""Makes the tests of an application's chaos test: it passes, and it fails without each of its patterns."""

import pytest

from chaos import printing
from chaos.frame import report_lines
from chaos.real import run
from lab.example_chaos.harness import edited_copy
from tests.effort import THOROUGH


def passing(chaos_test, rounds):
    """Return a test that plays some rounds of a chaos test, or all of its rounds in `make test-thorough`."""

    @pytest.mark.processes
    def test():
        report = run(chaos_test, note=print, rounds=None if THOROUGH else rounds)
        assert not report.violations, report_lines(report)

    return test


def fitting(example, patterns):
    """Return a test that the edits which take each pattern out still fit the source."""

    @pytest.mark.parametrize("pattern", patterns)
    def test(pattern, tmp_path):
        edited_copy(example, patterns[pattern].edits, tmp_path)
        for path in tmp_path.rglob("*.py"):
            compile(path.read_text(), path, "exec")

    return test


def failing(chaos_test, patterns, verdicts):
    """Return a test that takes each pattern out.  `verdicts` has words of the violation that must follow from each."""

    @pytest.mark.processes
    @pytest.mark.parametrize("pattern", patterns)
    def test(pattern):
        misses = []
        for seed in 1, 2, 3:  # with real processes, a fault may miss the moment at which it does harm
            report = run(chaos_test, seed=seed, note=print, without=pattern)
            if verdicts[pattern] in "\n".join(report.violations):
                story = " ".join(" ".join(printing.failure(report)).split())
                assert f"the missing pattern is `{pattern}`" in story
                return
            misses += [f"seed {seed}:", *report_lines(report)]
        pytest.fail("\n".join(misses))

    return test
