"""Fails a test that leaves a signal handler or a process behind, and removes them so that later tests are not affected.

A leaked handler makes pytest ignore Ctrl-C.  A leaked process holds ports and takes CPU time.

A fixture of a module or of the session may keep processes, and a test that uses it may restart them.  Such a process must
be gone when its fixture has ended.
"""

import os
import signal
import time
import uuid
from contextlib import suppress

import psutil
import pytest

from tests.forks import plugin as forks
from tests.tiers import WITH_PROGRAMS, marks_of, tier_of

EXIT_TIMEOUT_S = 10
"""How long a process may take to exit after its test, for example because its parent was just killed."""
SIGNALS = list(signal.Signals)
LAZY_FIXTURES = {"_mini_servers", "_mini_servers_session", "_mini_simulate"}  # they start processes when used
PYTHONS_HELPERS = ("multiprocessing.resource_tracker", "multiprocessing.forkserver")  # they live as long as Python


def pytest_configure(config):
    config.pluginmanager.register(Leftovers())


def command_of(process):
    """Return the command line of a process, or "" if it has exited."""
    with suppress(psutil.Error):
        if process.is_running() and process.status() != psutil.STATUS_ZOMBIE:
            return " ".join(process.cmdline()) or process.name()
    return ""


class Leftovers:
    def __init__(self):
        self.marker = f"STARTED_BY_PYTEST_{uuid.uuid4().hex}"
        os.environ[self.marker] = "1"  # a daemon is no longer our child, but it still has this variable
        self.foreign_pids = set()  # to read these again after each test would be expensive
        self.handlers = {}
        self.owners = set()  # the active fixtures that keep processes
        self.kept = {}  # for each kept process: the test that started it, and the fixtures that may own it
        self.may_start_processes = False

    def processes(self):
        """Return the children and the daemons of this process, without their own children."""
        parents, existing = {}, set(psutil.pids()) - {os.getpid()} - forks.pids()
        for pid in existing - self.foreign_pids:
            with suppress(psutil.Error):
                process = psutil.Process(pid)
                if (parent := process.ppid()) == os.getpid() or self.marker in process.environ():
                    parents[process] = parent
        pids = {process.pid for process in parents}
        self.foreign_pids = existing - pids
        roots = {each: command_of(each) for each, parent in parents.items() if parent not in pids}
        return {each for each, command in roots.items() if command and not any(map(command.count, PYTHONS_HELPERS))}

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item):
        self.handlers = {number: signal.getsignal(number) for number in SIGNALS}
        marks = marks_of(item)
        self.may_start_processes = "smoke" in marks or tier_of(marks) in WITH_PROGRAMS  # tiers.py enforces this

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef):
        if fixturedef.scope == "function" or not self.may_start_processes:
            return (yield)
        name, before = fixturedef.argname, self.processes()
        value = yield
        started = self.processes() - before
        if started or name in LAZY_FIXTURES:
            self.owners.add(fixturedef)
        for process in started:
            self.kept.setdefault(process, (f"the fixture {name}", {fixturedef}))
        return value

    def pytest_fixture_post_finalizer(self, fixturedef):
        self.owners.discard(fixturedef)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_teardown(self, item):
        try:
            return (yield)
        finally:
            if leaks := [*self.restore_handlers(), *self.kill_leaked_processes(item)]:
                pytest.fail("\n".join(leaks), pytrace=False)

    def restore_handlers(self):
        """Put back each signal handler that the test has changed, and yield a line about it."""
        for number, previous in self.handlers.items():
            if (handler := signal.getsignal(number)) != previous:
                signal.signal(number, previous)
                yield f"A handler of {number.name} was left behind: {handler!r}"

    def kill_leaked_processes(self, item):
        """Kill each process that no active fixture owns, and yield a line about it."""
        if self.may_start_processes:
            names = item._request.fixturenames  # `item.fixturenames` lacks those of `getfixturevalue`
            for process in self.processes():
                self.kept.setdefault(process, (item.name, {each for each in self.owners if each.argname in names}))
        deadline = time.monotonic() + EXIT_TIMEOUT_S
        for process, (starter, owners) in list(self.kept.items()):
            if owners & self.owners:
                continue
            del self.kept[process]
            while (command := command_of(process)) and time.monotonic() < deadline:
                time.sleep(0.01)
            if command:
                kill_with_children(process)
                yield f"A process of {starter} was left behind: {command}"


def kill_with_children(process):
    with suppress(psutil.NoSuchProcess):
        for each in [process, *process.children(recursive=True)]:
            with suppress(psutil.NoSuchProcess):
                each.kill()
