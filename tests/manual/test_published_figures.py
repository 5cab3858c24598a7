"""The README's table of speeds has the figures of the pages in docs/benchmarks.

A *share* is our speed as a fraction of the other program's.  For a time, it is the other's time divided by ours.
"""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
TABLE = re.compile(r"((?:^[^|\n].*\n)+)\n((?:^\|.*\n)+)", re.M)
IS_TIME = re.compile(r"\bms\b|seconds|CPU µs")
IS_NO_SPEED = re.compile(r"memory|MB of|The share of")

# For each page: the programs that ours is compared with, the usual row, and the worst row.  A row is named by the beginning
# of its table's caption and by its title.  If a new measurement has another worst row, reword the README too.
PAGES = {
    "redis.md": (
        ["redis-server"],
        ("-P 1, persistence off", "SET, by CPU time"),
        ("The worst exceptions", "RESTORE stream, large, by CPU time"),
    ),
    "kafka.md": (["kafka"], ("With one broker", "1 KB, produced and consumed by librdkafka"), ("a flood", "p50")),
    "rabbit.md": (["RabbitMQ"], ("Messages", "a work queue with pika, 1 KB"), ("a flood", "p50")),
    "lb.md": (
        ["plain haproxy", "haproxy", "nginx", "tuned nginx"],
        ("Requests", "browsers, no two heads alike"),
        ("Requests", "small responses over HTTP/2"),
    ),
    "kv.md": (
        ["miniredis", "batching floor"],
        ("Operations of five nodes", "50 connections, a CPU-second"),
        ("Operations of five nodes", "250 connections, a CPU-second"),
    ),
    "ratelimit.md": (
        ["fastest"],
        ("Decisions a second over redis-server", "one at a time: sliding_window_log"),
        ("Decisions a second over redis-server", "blocking: fixed_window"),
    ),
}

# The tables that have a row for each program: the name of the measurement, its page, our row, and the other's row.
BY_PROGRAM = {
    "redis.md": [
        ("a flood", "fairness.md", "miniredis", "redis-server"),
        ("a start", "start.md", "mini redis start", "redis-server"),
    ],
    "kafka.md": [
        ("a flood", "fairness.md", "minikafka", "Kafka"),
        ("a start", "start.md", "mini kafka start", "Apache Kafka, with formatting"),
    ],
    "rabbit.md": [
        ("a flood", "fairness.md", "minirabbit", "RabbitMQ"),
        ("a start", "start.md", "mini rabbit start", "RabbitMQ"),
    ],
}


def rows(page):
    """Yield the caption, the title and the numbers by column of each row of a page's tables."""
    text = re.sub(r"<!--.*?-->", "", (ROOT / "docs/benchmarks" / page).read_text())
    for caption, table in TABLE.findall(text):
        head, _, *body = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines())
        for title, *cells in body:
            numbers = zip(head[1:], (cell.replace(",", "") for cell in cells), strict=True)
            yield caption, title, {column: float(cell) for column, cell in numbers if re.fullmatch(r"[\d.]+", cell)}


def ratio(numbers, other):
    """Return our figure divided by that of `other`, or None if the row lacks one of them."""
    if f"mini / {other}" in numbers:
        return numbers[f"mini / {other}"]
    return numbers["mini"] / numbers[other] if "mini" in numbers and other in numbers else None


def shares(page):
    """Return all published shares of a page's server, by caption, title and other program."""
    found = {}
    for caption, title, numbers in rows(page):
        is_time = IS_TIME.search(title) or caption.endswith(("CPU seconds.\n", "CPU µs for a record.\n"))
        for other in PAGES[page][0]:
            if (each := ratio(numbers, other)) and not IS_NO_SPEED.search(title) and not IS_NO_SPEED.match(caption):
                found[caption, title, other] = 1 / each if is_time else each
        if "redis-server µs" in numbers and "mini µs" in numbers:
            found[caption, f"{title}, by CPU time", "redis-server"] = numbers["redis-server µs"] / numbers["mini µs"]
    for name, its_page, ours, theirs in BY_PROGRAM.get(page, []):
        table = {title: (caption, numbers) for caption, title, numbers in rows(its_page)}
        caption, our_numbers = table[ours]
        _, their_numbers = table[theirs]
        is_time = caption.startswith(("How many ms", "Milliseconds"))
        for column, number in our_numbers.items():
            each = number / their_numbers[column]
            found[name, column, theirs] = 1 / each if is_time else each
    return found


def percentages(found, caption, title):
    """Return the shares of one row in percent, in the order of the other programs."""
    return [round(100 * share) for row, share in found.items() if row[0].startswith(caption) and row[1] == title]


def readme():
    """Return the two percentages in bold of each line of the table, by the page that the line links to."""
    lines = re.findall(r"^\| \[\w+\]\(docs/benchmarks/(\w+\.md)\) \|(.*)", (ROOT / "README.md").read_text(), re.M)
    return {page: [int(each) for each in re.findall(r"\*\*(\d+) %\*\*", cells)] for page, cells in lines}


def test_each_server_has_a_line():
    assert readme().keys() == PAGES.keys()


@pytest.mark.parametrize("page", PAGES)
def test_a_line_has_the_usual_and_the_worst_share_of_all_pages(page):
    _, usual, worst = PAGES[page]
    found = shares(page)
    assert readme()[page] == [percentages(found, *usual)[0], min(percentages(found, *worst))]
    assert min(percentages(found, *worst)) == round(100 * min(found.values()))


def test_latencies_and_starts_count():
    redis = shares("redis.md")
    rabbit = shares("rabbit.md")
    assert percentages(redis, "a start", "as a command") < percentages(redis, "-P 16, persistence off", "GET")
    assert percentages(rabbit, "Times", "restart after a kill, 50,000 messages: start in ms")[0] > 100
    assert percentages(rabbit, "Times", "latency at 2,000 messages a second: p99 in ms")
