"""Runs `mini build` as a learner does."""

import re
import shutil
import sys
from pathlib import Path

from click.testing import CliRunner

from cli.main import main

PYTHON = [sys.executable, "-I", "-S"]  # which can import only the standard library


def build(*words, keep=False):
    """Run the command.  The folder of a failure becomes the result's `evidence`, and is removed unless `keep` is set."""
    result = CliRunner().invoke(main, ["build", *map(str, words)], catch_exceptions=False)
    if found := re.search(r"^Evidence: +(.+)", result.output, re.MULTILINE):
        result.evidence = Path(found[1]).parent
        if not keep:
            shutil.rmtree(result.evidence, ignore_errors=True)
    return result


def check(subject, stage, *command, factor=5):
    """Check one stage, with limits that hold on a busy machine.  Return the exit code, and the output from FAIL on."""
    result = build(subject, "--stage", stage, "--timeout-factor", factor, "--", *command)
    output = result.output[max(0, result.output.find("FAIL  ")) :]
    *report, _evidence, _command_to_try_again = ["", *output.splitlines()]
    assert len(report) < 24 and all(len(line) <= 80 for line in report), result.output
    return result.exit_code, output
