"""The messages that docs/troubleshooting.md quotes are in the source."""

import re

from tests.project.rig import PACKAGES, ROOT, sources


def test_each_quoted_message_is_in_the_source():
    """All parts of a message, between its `...`, must be in one file."""
    first_cells = re.findall(r"(?m)^\| (`.*?) \|", (ROOT / "docs/troubleshooting.md").read_text())
    messages = [message.split(" ... ") for cell in first_cells for message in re.findall(r"`(.+?)`", cell)]
    texts = [path.read_text() for path in [*sources(*set(PACKAGES) - {"learn"}), ROOT / "tooling/create-venv"]]
    assert messages
    assert [parts for parts in messages if not any(all(part in text for part in parts) for text in texts)] == []
