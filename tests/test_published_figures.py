"""The README's table of speeds has the figures of the reports in docs/benchmarks."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent
REPORT = re.compile(r"<!-- report: .*?-->\n(.*?)<!-- end of report -->", re.S)
LOWER_IS_BETTER = re.compile(r"\bms\b|memory|MB|seconds")

# For each page: the columns whose ratios count, the usual row and the weakest row.  A row is named by the
# beginning of its table's caption and by its title.  If a new measurement has another weakest row, reword the README too.
PAGES = {
    "redis.md": (
        ["mini / redis-server"],
        ("-P 1, persistence everysec", "SET"),
        ("Jobs for each", "BullMQ adds and completes a job"),
    ),
    "kafka.md": (
        ["mini / kafka"],
        ("With one broker", "1 KB, produced and consumed by librdkafka"),
        ("With two brokers", "1 KB, a move to the other broker"),
    ),
    "rabbit.md": (["mini / RabbitMQ"], ("Messages", "a work queue with pika, 1 KB"), ("Messages", "the same, 10 KB")),
    "lb.md": (
        ["mini / haproxy"],
        ("Requests", "browsers, no two heads alike"),
        ("Requests", "small responses over HTTP/2"),
    ),
    "kv.md": (
        ["mini / miniredis", "mini / batching floor"],
        ("Operations of one node", "SET, a second"),
        ("Operations of five nodes", "250 connections, a CPU-second"),
    ),
    "ratelimit.md": (
        ["mini / fastest"],
        ("Decisions a second over redis-server", "one at a time: sliding_window_log"),
        ("Decisions a second over redis-server", "blocking: fixed_window"),
    ),
}


def ratios(page, columns):
    """Return the ratios of rates in the reports of a page, by caption and title."""
    found = {}
    for report in REPORT.findall((ROOT / "docs/benchmarks" / page).read_text()):
        for caption, table in re.findall(r"((?:^[^|\n].*\n)+)\n((?:^\|.*\n)+)", report, re.M):
            head, _, *body = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines())
            for title, *cells in body:
                for column, cell in zip(head[1:], cells, strict=True):
                    if column in columns and cell != "-" and not LOWER_IS_BETTER.search(title):
                        found[caption, title] = cell
    return {row: cell for row, cell in found.items() if not row[0].startswith("MB of")}


def figure(found, caption, title):
    [cell] = [cell for row, cell in found.items() if row[0].startswith(caption) and row[1] == title]
    return cell


def readme():
    """Return the two percentages in bold of each line of the table as ratios, by the page that the line links to."""
    lines = re.findall(r"^\| \[\w+\]\(docs/benchmarks/(\w+\.md)\) \|(.*)", (ROOT / "README.md").read_text(), re.M)
    return {page: [f"{int(each) / 100:.2f}" for each in re.findall(r"\*\*(\d+) %\*\*", cells)] for page, cells in lines}


def test_each_server_has_a_line():
    assert readme().keys() == PAGES.keys()


@pytest.mark.parametrize("page", PAGES)
def test_a_line_has_the_usual_and_the_weakest_ratio_of_its_page(page):
    columns, usual, weakest = PAGES[page]
    found = ratios(page, columns)
    assert readme()[page] == [figure(found, *usual), figure(found, *weakest)]
    assert float(figure(found, *weakest)) == min(map(float, found.values()))
