"""The command of each planted bug in a chapter catches it, and its story has the words that the answer points to."""

import re

import pytest
from click.testing import CliRunner

from cli.main import main
from mini_infra.learn.pages import BUG, FOLDER


def exercises():
    for chapter in sorted(FOLDER.glob("[1-7]-*.md")):
        text = chapter.read_text()
        for mark in BUG.finditer(text):
            answer = " ".join(text[mark.end() :].partition("</summary>")[2].partition("</details>")[0].split())
            yield pytest.param(mark["server"], mark["name"], re.findall(r'"(.+?)"', answer), id=mark["name"])


@pytest.mark.processes
@pytest.mark.parametrize(("server", "bug", "quoted"), list(exercises()))
def test_a_story_has_the_words_that_its_answer_quotes(server, bug, quoted):
    result = CliRunner().invoke(main, ["simulate", server, "--bug", bug, "--story"], catch_exceptions=False)
    story = " ".join(result.output.split())
    assert (result.exit_code, [words for words in quoted if words not in story]) == (0, []), result.output
