"""The version that mini prints is the one at the top of the changelog."""

import re

from click.testing import CliRunner

from cli.main import main
from tests.project.rig import ROOT


def test_the_version_is_the_top_heading_of_the_changelog():
    heading = re.search(r"(?m)^## (\S+)", (ROOT / "CHANGELOG.md").read_text())[1]
    assert CliRunner().invoke(main, ["--version"]).output == f"mini {heading}\n"
