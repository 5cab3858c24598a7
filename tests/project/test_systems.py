"""Calls that differ between Linux and macOS are made in two files, so a port to another system knows where to look."""

import re

import pytest

from tests.project.rig import PACKAGES, name_of, sources

THE_PLACE = {"serving/system.py", "durable/system.py"}
DIFFERS = re.compile(
    r"""^[ \t]*(import\ ([\w.]+,\ )*|from\ )(fcntl|resource)\b
    | ["']/(proc|sys)\b
    | \bprctl\b | \bCDLL\b | \bsysconf\b
    | \bselect\.epoll | \bfrom\ select\ import\ .*epoll | ["']epoll["'] | \bEpollSelector\b""",
    re.MULTILINE | re.VERBOSE,
)


@pytest.mark.parametrize(
    "line",
    [
        "import fcntl",
        "    from resource import getrlimit",
        'Path(f"/proc/{pid}/stat")',
        "libc.prctl(1, 9)",
        "select.epoll()",
        'getattr(select, "epoll")',
        'os.sysconf("SC_OPEN_MAX")',
    ],
)
def test_such_a_call_is_noticed(line):
    assert DIFFERS.search(line)


def test_only_two_files_make_calls_that_differ():
    found = {name_of(path): match[0] for path in sources(*PACKAGES) if (match := DIFFERS.search(path.read_text()))}
    assert found.keys() == THE_PLACE, found


def test_no_two_modules_have_the_same_name_on_a_disk_that_ignores_case():
    names = [name_of(path).lower() for path in sources(*PACKAGES, "tests")]
    assert len(set(names)) == len(names)
