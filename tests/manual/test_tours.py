"""The tours of the six servers, and the sessions of the other pages, typed word by word.

Each block of shell commands in these pages has one of these comments above it:

    <!-- run: up -->            every `$ ` line goes to a shell, and must print what follows it up to the next `$ `
    <!-- run: own lab -->       the same, but the page starts its lab with `mini up -d`, and ends with `mini down`
    <!-- not run: REASON -->

In the output that a tour shows, `...` stands for any text, and blanks and line ends are not compared.  In a command,
`--context ...` stands for the context that was printed last.  The lab's ports are put in place of the default ones, so
other programs may have those.  A command that only looks is repeated until it prints what is shown.  The lines of
`mini events` may come in any order, because the nodes run at the same time.

The pages with `run: up` share one running lab.  A page with its own lab may also have these:

    $ COMMAND  # ... again ...  a command with the word "again" in its comment is repeated until it prints what is shown
    $ python ...                the Python of the tests
"""

import os
import re
import subprocess
from contextlib import contextmanager

import pytest

from lab import control
from mini_infra.learn.trace.catalogue import TRACES
from mini_infra.servers import FIXTURES
from tests.manual.readers import (
    DEADLINE_S,
    SHELL_LINE,
    Learner,
    Reader,
    steps_of,
)
from tests.manual.rig import FENCE, PAGES, ROOT, name_of, prose
from tooling.processes.child import free_port

TOURS = {
    "redis": ROOT / "miniredis/README.md",
    "kafka": ROOT / "minikafka/README.md",
    "rabbit": ROOT / "minirabbit/README.md",
    "kv": ROOT / "kvstore/README.md",
    "lb": ROOT / "lb/README.md",
    "ratelimit": ROOT / "ratelimit/README.md",
}
REFERENCES = [ROOT / f"docs/{tour.parent.name}.md" for tour in TOURS.values()]
REFERENCES += sorted(ROOT.glob("docs/*-differences.md"))
ACTIVATE = "source .venv/bin/activate"
FURTHER_PORTS = (8081, 9429)
"""The ports that pages open beside those of the lab, such as a listener at layer 4."""


class Tourist(Learner):
    """A reader of a tour.  Each command gets a new shell, so this class keeps the PATH and the background jobs."""

    def __init__(self, folder):
        super().__init__(folder)
        self.put_mini_on_the_path(False)
        self.jobs = []
        self.environment["MINI_KAFKA_LOG_CLEANER_BACKOFF_MS"] = "500"  # by default, compaction waits for 15 s

    def type(self, command, comment, shown):
        for port in FURTHER_PORTS:
            if str(port) in command and port not in self.ports:
                self.ports[port] = free_port()

        if command == ACTIVATE:
            self.put_mini_on_the_path(True)
        elif command.endswith(" &"):
            self.start_job(command.removesuffix(" &"))
        elif command.startswith("kill "):
            assert len(command.split()[1:]) == len(self.jobs), "a `kill` names all jobs"
            self.stop_jobs()
        else:
            super().type(command, comment, shown)

    def start_job(self, command):
        line = f"exec {self.line_of(command)}"
        job = subprocess.Popen(line, shell=True, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL)
        self.jobs.append(job)

    def stop_jobs(self):
        for job in self.jobs:
            job.terminate()
        while self.jobs:
            self.jobs.pop().wait(DEADLINE_S)


@pytest.fixture(scope="module")
def reader(tmp_path_factory):
    reader = Reader(tmp_path_factory.mktemp("clone"))
    try:
        reader.start_lab()
        yield reader
    finally:
        reader.shell(".venv/bin/mini down")


def sessions_of(page, mark="run: up"):
    return [fence["body"] for fence in FENCE.finditer(page.read_text()) if fence["mark"] == mark]


def steps_of_tour(server):
    return list(steps_of("".join(sessions_of(TOURS[server], "run: own lab"))))


@pytest.mark.parametrize("page", [*REFERENCES, ROOT / "lab/README.md", ROOT / "docs/breaking.md"], ids=name_of)
def test_a_reference_needs_no_clone(page):
    assert not re.search(r"`make up`|\.venv/bin/mini", page.read_text())


def test_each_server_has_a_tour():
    assert len(TOURS) == len(FIXTURES)


@pytest.mark.parametrize("server", TOURS)
def test_all_tours_have_one_shape(server):
    tour = TOURS[server]
    steps = ["Try it", "Read the source", "Trace it", "Break it"]
    assert re.findall(r"(?m)^## (.*)", prose(tour)) in (steps, [*steps, "Design decisions"])
    introduction, trying, _, _, breaking, *_ = tour.read_text().split("\n## ")
    assert f"](../docs/{tour.parent.name}.md)" in introduction
    assert re.search(r"\]\(\.\./learn/\d-\w+\.md\)", introduction)

    _, *mechanisms, _ = trying.split("\n### ")
    assert mechanisms
    for section in mechanisms:
        assert re.search(r"\]\((\.\./)?[\w/]+\.(py|lua)\)", section), "a mechanism links its file"
        assert "<!-- run: own lab -->" in section
    assert "<!-- not run" not in trying

    first, second, *_, last = (command for command, _, _ in steps_of_tour(server))
    assert (first, second, last) == (ACTIVATE, f"mini up -d {server}", "mini down")
    assert re.search(rf"mini chaos {server}\nmini chaos {server} --bug \S+\nmini simulate {server} ", breaking)


@pytest.mark.parametrize("server", TOURS)
def test_the_front_page_links_the_file_of_each_mechanism_and_the_tour_that_shows_it(server):
    package = TOURS[server].parent.name
    front_page = (ROOT / "README.md").read_text()
    assert re.search(rf"(?m)^\| \[{package}\]\({package}/README.md\) .* `mini up {server}` \|$", front_page)
    (row,) = (line for line in front_page.splitlines() if line.startswith(f"| {package} |"))

    # A mechanism may lie outside the server's package, as the hash ring of kvstore does.
    _, mechanisms, *_ = row.split(" | ")
    files = [os.path.relpath(file, package) for file in re.findall(r"\]\(([\w/]+\.(?:py|lua))\)", mechanisms)]
    _, trying, *_ = TOURS[server].read_text().split("\n## ")
    assert files
    assert [file for file in files if f"]({file})" not in trying] == []


@pytest.mark.parametrize("server", TOURS)
def test_the_front_page_gives_both_sizes_of_a_server(server):
    package = TOURS[server].parent
    sizes = rf"\| {package.name} \|.* \| ([\d,]+) \| \[([\d,]+)\]\(([\w/.]+)\)"
    whole, short, one_file = re.search(sizes, (ROOT / "README.md").read_text()).groups()
    for claimed, files in ((whole, [*package.rglob("*.py"), *package.rglob("*.lua")]), (short, [ROOT / one_file])):
        lines = sum(file.read_text().count("\n") for file in files)
        assert int(claimed.replace(",", "")) == pytest.approx(lines, rel=0.05)


def test_the_tours_list_each_built_in_trace_once():
    listed = [name for tour in TOURS.values() for name in re.findall(r"(?m)^mini trace (\S+)", tour.read_text())]
    assert sorted(listed) == sorted(trace.name for trace in TRACES)


@pytest.mark.parametrize(
    "page", [ROOT / "README.md", ROOT / "lab/README.md", *TOURS.values(), *REFERENCES], ids=name_of
)
def test_each_block_of_commands_is_run_or_says_why_not(page):
    run = "run: own lab" if page in TOURS.values() else "run: up"
    on_hosts = "run: (once )?on (each|one) host"  # hosts/test_examples.py runs these
    unmarked = [
        fence["body"].splitlines()[0]
        for fence in FENCE.finditer(page.read_text())
        if fence["language"] in ("console", "sh", "bash", "shell")
        or (not fence["language"] and SHELL_LINE.search(fence["body"]))
        if not re.fullmatch(f"{run}|run: guide|{on_hosts}|step: .+|not run: .{{10,}}", fence["mark"] or "")
    ]
    assert unmarked == []


@contextmanager
def touring(folder):
    """Yield a Tourist in `folder`, and see that the page leaves nothing but its data."""
    tourist = Tourist(folder)
    files_before = set(os.listdir(folder))
    try:
        yield tourist
        assert tourist.jobs == [], "a tour stops what it has started"
    finally:
        tourist.stop_jobs()
        if control.is_held(folder / "data"):
            tourist.shell("mini down")
    assert set(os.listdir(folder)) - files_before == {"data"}, "git ignores that folder"


@pytest.mark.processes
@pytest.mark.parametrize("server", TOURS)
def test_a_tour_goes_as_shown(server, tmp_path):
    with touring(tmp_path) as tourist:
        for step in steps_of_tour(server):
            tourist.type(*step)


@pytest.mark.processes
@pytest.mark.parametrize("page", list(filter(sessions_of, PAGES)), ids=name_of)
def test_the_sessions_of_a_page_go_as_shown(page, reader):
    reader.put_mini_on_the_path(page != ROOT / "README.md")  # only that page begins with a fresh clone
    for session in sessions_of(page):
        for command, _, shown in steps_of(session):
            reader.follow(command, shown)
    nodes = control.ask(reader.folder / "data", "ps")["servers"]
    assert [node["name"] for node in nodes if node["state"] != "running" or node["cut"]] == []
