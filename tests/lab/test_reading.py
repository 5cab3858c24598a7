"""The book's pages, diagrams and search."""

import ast
import fnmatch
import posixpath
import re
from functools import cache

import pytest

from lab.dashboard.contents import APPLICATION, PARTS, pages_of
from lab.dashboard.reading import entries_of, page_of, readable_files
from lab.dashboard.search import search
from mini_infra.learn import mermaid
from tests.lab.rig import fetch

FILES = readable_files()
CHAPTERS = [name for name in FILES if re.fullmatch(r"learn/[^/]+\.md|GLOSSARY\.md", name)]


@cache
def rendered(name):
    return page_of(name, FILES)


@cache
def anchors(name):
    if not name.endswith(".md"):  # colouring all linked source would take seconds
        return {f"L{number + 1}" for number in range(FILES[name].read_text().count("\n"))}
    return set(re.findall(r' id="([^"]+)"', rendered(name)))


@pytest.mark.heavy
@pytest.mark.parametrize("name", CHAPTERS)
def test_each_link_and_picture_of_a_chapter_leads_somewhere(name):
    body = rendered(name).partition("<main>")[2]
    links = [link.partition("#") for link in re.findall(r' (?:href|src)="([^"]+)"', body) if "://" not in link]
    for path, _, anchor in links:
        target = posixpath.normpath(posixpath.join(posixpath.dirname(name), path)) if path else name
        assert target in FILES or entries_of(target, FILES)
        assert not anchor or anchor in anchors(target), (target, anchor)


def test_the_words_of_the_glossary_have_anchors():
    assert {"replication", "high-watermark", "in-sync-replicas", "fence"} <= anchors("GLOSSARY.md")


def test_source_stays_text_and_a_link_to_a_missing_file_is_no_link(tmp_path):
    files = {"a.py": tmp_path / "a.py", "b.md": tmp_path / "b.md"}
    files["a.py"].write_text("\ny = '<b>'\n")
    files["b.md"].write_text("[here](a.py#L1-L2) [gone](tests/c.py)")
    assert re.search(r'<span id="L2"><a href="#L2".*>2</a>.*"s1">.*&lt;b&gt;', page_of("a.py", files))
    assert '<a href="a.py#L1">here</a> <a class="absent" title="tests/c.py">gone</a>' in page_of("b.md", files)


def test_a_link_follows_each_edit_of_the_source_and_keeps_its_stored_line_if_its_title_is_not_found(tmp_path):
    files = {"a.py": tmp_path / "a.py", "b.md": tmp_path / "b.md"}
    files["b.md"].write_text('[it](a.py#L7-L8 "f: return")')

    def line_in(source):
        files["a.py"].write_bytes(source)
        return int(re.search(r'href="a\.py#L(\d+)', page_of("b.md", files))[1])

    function = b"def f():\n    return 1\n"
    assert [line_in(function), line_in(b"# return\n" + function)] == [2, 3]
    assert [line_in(each) for each in (b"", b"def g(): return", b"def f(): pass", b"def f(", b"\xff")] == [7] * 5


@pytest.mark.heavy
async def test_only_the_listed_files_are_served(page):
    paths = ["learn/README.md", "learn/pictures/acks.svg", "raft/log.py", "pyproject.toml", "learn/../Makefile", ""]
    responses = [await fetch(page, f"read/{path}") for path in paths]
    assert [response.content_type for response in responses[:3]] == ["text/html", "image/svg+xml", "text/html"]
    assert [response.status for response in responses] == [200, 200, 200, 404, 404, 404]
    assert "style-src 'self' 'unsafe-inline'" in responses[1].headers["Content-Security-Policy"]


@pytest.mark.heavy
def test_each_mermaid_block_has_its_diagram():
    assert [block for file, block in mermaid.blocks().items() if not file.exists()] == [], "run `make learn`"


def test_each_row_of_the_contents_names_a_page():
    assert [row for rows in PARTS.values() for row in rows if not fnmatch.filter(FILES, row)] == []


def test_a_new_page_is_listed_and_searched_and_the_index_gives_the_order(tmp_path):
    texts = {"README.md": "[a](docs/a.md) [c](docs/c.md) [a](docs/a.md) [z](docs/guides/z.md)"}
    texts |= dict.fromkeys(["docs/a.md", "docs/b.md", "docs/c.md", "docs/guides/z.md"], "# Page")
    texts["docs/guides/A.md"] = "# New\n<!-- file: mark -->\n```console\nrefused\n```"
    files = {name: tmp_path / name.replace("/", "-") for name in texts}
    for name, text in texts.items():
        files[name].write_text(text)
    assert pages_of("Reference", files) == ["README.md", "docs/c.md", "docs/a.md", "docs/b.md"]
    assert pages_of("Guides", files) == ["docs/guides/z.md", "docs/guides/A.md"]
    assert [each["link"] for each in search("refused", files) + search("mark", files)] == ["docs/guides/A.md#new"]


def test_the_search_covers_the_readmes_of_the_examples():
    files = {name: path for name, path in FILES.items() if name.startswith("examples/")}
    assert "examples/shortener/README.md" in {each["link"].partition("#")[0] for each in search("snowflake", files)}


def test_the_first_hit_for_outbox_links_to_its_code():
    name, _, anchor = search("outbox", FILES)[0]["link"].partition("#")
    section = rendered(name).partition(f'<h2 id="{anchor}"')[2].partition("<h2")[0]
    assert re.search(r'href="[./]*examples/orders/orders/service\.py#L\d+"', section)


def test_our_servers_come_before_a_users_application_in_the_contents_and_in_the_readme():
    contents = [name for part in PARTS for name in pages_of(part, FILES)]
    assert len(contents) == len(set(contents))
    section = FILES["README.md"].read_text().partition("\n## Documentation\n")[2]
    linked = re.findall(r"\]\((docs/[\w/-]+\.md)\)", section)
    ours = ["docs/running.md", "docs/miniredis.md", "docs/ratelimit.md", "docs/guides/break-a-cluster.md"]
    for pages in (contents, linked):
        assert max(map(pages.index, ours)) < min(map(pages.index, APPLICATION))
    assert [name for name in linked if name in APPLICATION] == APPLICATION


def test_a_folder_lists_its_files():
    assert '<a href="../docs/examples/Dockerfile">' in rendered("docs/examples")
    assert '<a href="../../docs/examples/chaos">' in rendered("docs/examples/")


PAGE = re.compile(r"(book )?([\w./-]*\w\.md)\b(?:#([\w-]+))?")


@pytest.mark.heavy
def test_a_message_names_a_page_that_exists_and_the_command_that_opens_it():
    """All strings count, apart from docstrings.  One without a space is a name that other code completes."""
    named = []
    for name, file in FILES.items():
        if name.endswith(".py") and not name.startswith("docs/") and ".md" in (source := file.read_text()):
            nodes = list(ast.walk(ast.parse(source)))
            docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
            texts = [str(node.value) for node in nodes if isinstance(node, ast.Constant) and node not in docstrings]
            named += [(name, " " in text, *found) for text in texts for found in PAGE.findall(text)]
    assert [(name, path) for name, is_message, book, path, _ in named if is_message and not book] == []
    opened = {(path, anchor) for _, _, book, path, anchor in named if book or anchor}
    assert ("docs/worker-chaos.md", "") in opened and any(anchor for _, anchor in opened)
    assert [(path, anchor) for path, anchor in opened if path not in FILES or anchor not in {"", *anchors(path)}] == []


@pytest.mark.parametrize("query", ["DLQ", "the dlq", "dlq keeps"])
def test_the_search_knows_abbreviations_and_takes_no_question_for_a_definition(tmp_path, query):
    file = tmp_path / "chapter.md"
    file.write_text(
        "# Queues\n## Questions\n**What is the DLQ?** It keeps jobs.\n## The dead-letter queue\nIt keeps jobs.\n"
        + "## Other\nA text.\n" * 5
    )
    found = search(query, {"learn/5-rabbit.md": file})
    assert [each["heading"] for each in found] == ["The dead-letter queue", "Questions"]


@pytest.mark.parametrize(
    ("query", "anchors"),
    [
        ("VOTING", ["votes", "terms"]),
        ("two\0 vot", ["terms"]),
        ('"one* (AND', ["terms"]),
        ("replicatio", ["raft"]),
        ("secret", []),
        ('" *', []),
    ],
)
def test_the_search_prefers_headings_has_no_operators_and_skips_folded_answers(tmp_path, query, anchors):
    file = tmp_path / "chapter.md"
    file.write_text(
        "# Raft\nReplication.\n## Terms\nOne and\ntwo vote.\n## Votes\n<details>\n\nA secret.\n\n</details>\n"
    )
    assert [each["link"].partition("#")[2] for each in search(query, {"learn/6-raft.md": file})] == anchors
