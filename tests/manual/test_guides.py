"""Every guide, followed from an empty folder.  Its reader has only the wheel and the page, so the page is the source.

    <!-- file: NAME -->       the block is written to that file
    <!-- edit: NAME -->       a `diff` block is applied to that file; a line that begins with `@@` separates two places
    <!-- run: guide -->       a console block, read as in test_tours.py; `mini`, `python` and `pytest` are on the PATH
    <!-- run: beside kafka -->  the same, beside the real `kafka` or `rabbit`: see clients/test_migration_guide.py
    <!-- not run: REASON -->

A block without a mark must be output.  Each command has a shell of its own, and some commands are special:

    $ mini up -d kafka                          starts a lab on ports that the kernel chooses; `mini down` must follow
    $ COMMAND  # ... again ...                  is repeated until it prints what is shown
    $ COMMAND --port 8001  # leave it running   runs in the background, in place of an earlier command with that port

In a file, `localhost:6379` becomes the lab's address.  If the lab has no such port, it becomes one that refuses connections.
"""

import re
from contextlib import closing

import pytest

from tests.manual.readers import SHELL_LINE, GuideReader, edited, follow
from tests.manual.rig import FENCE, PAGES, ROOT, name_of

GUIDES = sorted(ROOT.glob("docs/guides/*.md"))
FOLLOWED = [page for page in PAGES if page in GUIDES or "<!-- run: guide -->" in page.read_text()]
"""A reference page may use these marks too."""


def test_a_diff_changes_whole_lines_in_one_place():
    assert edited("a\n\nb\nab\nc\n", "-a\n+A\n\n b\n@@\n c\n+d\n") == "A\n\nb\nab\nc\nd\n"
    with pytest.raises(AssertionError, match="exactly once"):
        edited("a\nb\na\n", "-a\n")


@pytest.mark.parametrize("guide", GUIDES, ids=name_of)
def test_each_block_of_a_guide_has_a_mark_or_is_output(guide):
    unmarked = [
        fence["body"].splitlines()[0]
        for fence in FENCE.finditer(guide.read_text())
        if fence["language"] not in ("", "text") or SHELL_LINE.search(fence["body"])
        if not re.fullmatch(
            r"(file|edit|from): \S+|run|prints|run: (guide|beside kafka|beside rabbit)|not run: .{10,}",
            fence["mark"] or "",
        )
    ]
    assert unmarked == []


@pytest.mark.processes
@pytest.mark.parametrize("guide", FOLLOWED, ids=name_of)
def test_a_guide_goes_as_shown(guide, tmp_path):
    with closing(GuideReader(tmp_path)) as reader:
        follow(guide, reader)
