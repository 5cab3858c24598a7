"""The published figures agree with each other.

A ratio is the quotient of its two figures.  The README's figures are those of the reports, rounded to two digits.

After `make reports`, a failure here shows the figures that the README needs.
"""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
TABLE = re.compile(r"((?:^[^|\n].*\n)+)\n((?:^\|.*\n)+)", re.M)
README = ROOT / "README.md"
PAGES = [README, *sorted(ROOT.glob("docs/benchmarks/*.md"))]
LIBRARIES = ("limits", "throttled-py", "pyrate-limiter")
SECTION = README.read_text().partition("\n## Performance\n")[2].partition("\n## ")[0]


def numbers_of(table):
    """Return the cells of a table that are numbers, as text, by row and column."""
    head, _, *body = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines())
    found = {}
    for title, *cells in body:
        plain = zip(head[1:], (cell.replace(",", "") for cell in cells), strict=True)
        found[title] = {column: cell for column, cell in plain if re.fullmatch(r"[\d.]+", cell)}
    return found


def figures_of_a_ratio(column, row, table):
    """Return the dividend and the divisor of a cell, or None if its column has no ratios."""
    if column == "mini / fastest":
        return row["mini"], max((row[name] for name in LIBRARIES if name in row), key=float)
    if column == "/ round_robin":
        return row["requests/s"], table["round_robin"]["requests/s"]
    if column == "speed" and "cells" not in row:  # the speed of several cells is a mean
        return row["redis-server µs"], row["mini µs"]
    if "/ " in column:
        dividend, divisor = column.split(" / ")
        return row[dividend], row[divisor]
    return None


def before_rounding(number):
    """Return the least and the greatest value that are printed as this text."""
    error = 0.5 / 10 ** len(number.partition(".")[2])
    return float(number) - error, float(number) + error


def is_quotient(ratio, dividend, divisor):
    """Return whether three printed numbers agree, within their rounding."""
    least_ratio, greatest_ratio = before_rounding(ratio)
    least_dividend, greatest_dividend = before_rounding(dividend)
    least_divisor, greatest_divisor = before_rounding(divisor)
    return least_ratio * least_divisor <= greatest_dividend and least_dividend <= greatest_ratio * greatest_divisor


def wrong_ratios(text):
    """Return a line for each ratio in the tables of a page that is not the quotient of its figures."""
    wrong = []
    for table in map(numbers_of, re.findall(r"(?:^\|.*\n)+", text, re.M)):
        for title, row in table.items():
            for column, ratio in row.items():
                figures = figures_of_a_ratio(column, row, table)
                if figures and not is_quotient(ratio, *figures):
                    wrong.append(f"{title}: {' / '.join(figures)} is not {ratio}")
    return wrong


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_each_ratio_is_the_quotient_of_its_two_figures(page):
    assert wrong_ratios(page.read_text()) == []


@pytest.mark.parametrize(
    ("columns", "figures", "right", "wrong"),
    [
        ("mini | haproxy | mini / haproxy", "9,989 | 8,412", "1.19", "1.18"),
        ("mini | kafka | mini / kafka", "1,430 | 155", "9.25", "9.27"),
        ("mini | limits | throttled-py | mini / fastest", "7,821 | 950 | 7,535", "1.04", "8.23"),
        ("redis-server µs | mini µs | speed", "31.5 | 1,309", "0.024", "0.025"),
        ("requests/s | / round_robin", "512", "1.00", "1.01"),
    ],
)
def test_a_ratio_may_differ_only_by_rounding(columns, figures, right, wrong):
    table = f"| | {columns} |\n| --- |\n| round_robin | {figures} | {{}} |\n"
    assert wrong_ratios(table.format(right)) == []
    assert len(wrong_ratios(table.format(wrong))) == 1


def rows(page, caption):
    """Return the numbers by row and column of the page's table whose caption has these words."""
    text = re.sub(r"<!--.*?-->", "", (ROOT / "docs/benchmarks" / page).read_text())
    (table,) = (table for its_caption, table in TABLE.findall(text) if caption in " ".join(its_caption.split()))
    return {title: {column: float(cell) for column, cell in row.items()} for title, row in numbers_of(table).items()}


def pair(page, caption, title, original):
    """Return our figure and the original's."""
    numbers = rows(page, caption)[title]
    return [numbers["mini"], numbers[original]]


def on_both_disks(title):
    own = pair("slow-disk.md", "own disk: writes a second", title, "original")
    slow = pair("slow-disk.md", "4 ms: writes a second", title, "original")
    return own + slow


def times_slower(page, caption, original):
    """Return how many times the original is as fast as ours, in the worst row of a table of rates."""
    return max(numbers[original] / numbers["mini"] for numbers in rows(page, caption).values() if original in numbers)


def rounded(figures):
    return [f"{float(f'{figure:.2g}'):,g}" if figure < 100 else f"{float(f'{figure:.2g}'):,.0f}" for figure in figures]


LB = ("lb.md", "Requests for each CPU-second")
LIMITERS = ("ratelimit.md", "over redis-server")
WORKLOADS = {
    "SETs, one client": lambda: on_both_disks("miniredis, one client"),
    "SETs, 50 clients": lambda: on_both_disks("miniredis, 50 clients"),
    "records, one at a time": lambda: on_both_disks("minikafka, one client"),
    "a stream of 1 KB records": lambda: pair(
        "kafka.md", "waits for an fsync", "1 KB, a stream to 1 partition", "kafka"
    ),
    "messages to a quorum queue, one publisher": lambda: on_both_disks("minirabbit, one client"),
    "the same, 50 publishers": lambda: on_both_disks("minirabbit, 50 clients"),
    "SETs on one node, 50 clients": lambda: on_both_disks("kvstore, 50 clients")[::2],
    "browsers' requests": lambda: pair(*LB, "browsers, no two heads alike", "haproxy"),
    "POSTs": lambda: pair(*LB, "a POST of 200 bytes", "haproxy"),
    "decisions in Redis, one caller": lambda: pair(*LIMITERS, "blocking: fixed_window", "throttled-py"),
}


def table_of_the_readme():
    """Return the figures of each line by its workload."""
    _, _, *lines = re.findall(r"^\|[^|]*\|([^|]*)\|(.*)", SECTION, re.M)
    return {workload.strip(): re.findall(r"\d[\d,.]*", cells) for workload, cells in lines}


def test_the_table_has_these_workloads():
    assert list(table_of_the_readme()) == list(WORKLOADS)


@pytest.mark.parametrize("workload", WORKLOADS)
def test_a_line_has_the_figures_of_its_report(workload):
    assert table_of_the_readme()[workload] == rounded(WORKLOADS[workload]())


def test_the_text_has_the_rates_of_the_originals_defaults_and_our_worst_cases():
    """The README prints such figures in bold."""
    _, redis = pair("redis.md", "-P 1, persistence off", "SET", "redis-server")
    _, kafka = pair("kafka.md", "CPU time for a MB", "1 KB, a stream of librdkafka to 1 partition", "kafka")
    pipelines = times_slower("redis.md", "-P 16, persistence off", "redis-server")
    jobs = times_slower("redis.md", "Jobs for each CPU-second", "redis-server")
    balancer = times_slower(*LB, "haproxy")
    cells = rows("redis.md", "worst other cells") | rows("redis.md", "worst exceptions")
    commands = max(each["mini µs"] / each["redis-server µs"] for each in cells.values())
    expected = rounded([redis, kafka, pipelines, jobs, balancer, commands])
    assert re.findall(r"\*\*([\d,.]+)\*\*", SECTION) == expected


def test_the_limits_have_the_memory_of_miniredis():
    ours, original = pair("redis.md", "redis-cli --pipe", "private memory, MB", "redis-server")
    times = {2: "two", 3: "three", 4: "four"}[round(ours / original)]
    assert f"about {times} times Redis's memory" in README.read_text()
