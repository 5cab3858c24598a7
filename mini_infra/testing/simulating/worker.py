"""The worker: a second pytest, which collects one file, and forks a process for each run.

The worker itself never runs a test or a fixture.  So each run begins in the same state, and sets up its own fixtures.
"""

import gc
import inspect
import json
import os
import shutil
import signal
import sys
import traceback
import warnings
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path
from typing import Any, NoReturn

import pytest

from mini_infra.our_packages import keep_late_imports_ours, our_module
from mini_infra.testing import plugin
from mini_infra.testing.simulating import databases, identity, libraries, refusals
from mini_infra.testing.simulating.runs import Outcome, Run, name_in_file

OPTIONS = {"usepdb": False, "trace": False, "pyargs": False, "lf": False, "log_file": os.devnull}
"""The options that the worker has, whatever the command line says."""
AROUND_A_RUN = "assertion", "warnings"
"""The plugins that wrap a whole run: they explain failed comparisons, and apply the filters of warnings."""
NO_PROCESSES = {"mini_settings", "mini_settings_session", "ratelimit_rules", "ratelimit_rules_session"}
"""The fixtures of our plugin that start no real server."""


class Worker:
    """The plugin that takes the place of pytest's loop over the tests."""

    def __init__(self, file: str, folder: Path, channel: int) -> None:
        self._file = file
        self._folder = folder
        self._channel = channel
        self._items: dict[str, pytest.Item] = {}
        self._problems: list[str] = []
        self._running: Any = None

    @pytest.hookimpl(tryfirst=True)
    def pytest_load_initial_conftests(self) -> None:
        libraries.install()

    @pytest.hookimpl(tryfirst=True)
    def pytest_cmdline_main(self, config: pytest.Config) -> None:
        config.args = [self._file]
        vars(config.option).update(OPTIONS, basetemp=str(self._folder / "run"))

    @pytest.hookimpl(tryfirst=True)
    def pytest_configure(self, config: pytest.Config) -> None:
        config.option.verbose = -1  # no header

    def pytest_itemcollected(self, item: pytest.Item) -> None:
        self._items[name_in_file(item)] = item

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        self._problems += [report.longreprtext] if report.failed else []

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> NoReturn:
        """Answer requests until pytest is gone.  Never return, because the reports of the session are pytest's."""
        vars(session.config.option).update(verbose=0, runxfail=True)  # the first pytest applies the mark xfail
        runs = our_module("mini_infra.testing.simulating.run")
        keep_late_imports_ours()
        our_module("mini_infra.testing.simulating.programs").import_libraries(self._file)
        libraries.import_late_modules()
        gc.collect()
        gc.freeze()
        gc.disable()  # run.py collects at fixed virtual times, because finalizers may start tasks
        with open(self._channel, "rb") as requests, suppress(ConnectionError, KeyboardInterrupt):
            for test, *run in map(json.loads, requests):
                outcome = self._in_a_fork(runs, test, Run(*run))
                with open(self._channel, "wb", closefd=False) as answers:
                    answers.write(json.dumps(outcome).encode() + b"\n")
        os._exit(0)

    def _in_a_fork(self, runs: Any, test: str, run: Run) -> Outcome:
        if test not in self._items:
            reason = "\n".join(self._problems) or "Its parameters must have the same ids in every process."
            return Outcome("refused", f"A new process does not find the test {test}.\n{reason}")
        result = self._folder / "outcome"
        result.unlink(missing_ok=True)
        # A library may have started a thread when it was imported.  Python then warns of the fork, and if warnings are
        # errors, 3.15 raises that after the child exists.  The run needs no such thread, since it may not use any.
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", "This process .* is multi-threaded", DeprecationWarning)
            child = os.fork()
        if child == 0:
            try:
                item, plugins = self._items[test], self._items[test].config.pluginmanager
                self._running = runs.Running(item, run, result)
                others = plugins.get_plugins() - {self, *map(plugins.get_plugin, AROUND_A_RUN)}
                plugins.subset_hook_caller("pytest_runtest_protocol", others)(item=item, nextitem=None)
            except BaseException:
                traceback.print_exc()
            finally:
                os._exit(1)
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        shutil.rmtree(self._folder / "run", ignore_errors=True)
        if result.exists():
            return Outcome(*json.loads(result.read_text()))
        how = signal.Signals(-code).name if code < 0 else f"exit code {code}"
        return Outcome("refused", f"The process of seed {run.seed} has ended with {how}.  Its output says more.")

    def pytest_runtest_protocol(self) -> None:
        self._running.carry_out()

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> Generator[None, Any, Any]:
        """End the run at a failure that is only reported and not raised, as that of a subtest is."""
        report = yield
        if report.failed:
            self._running._fail(call.excinfo.value if call.excinfo else AssertionError(report.longreprtext))
        return report

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: Any) -> Generator[None, object, object]:
        """Refuse the fixtures that cannot work, and let `simulated` run the test in this process."""
        name = fixturedef.argname
        function = inspect.unwrap(fixturedef.func)
        if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
            refusals.refuse(f"The async fixture {name}", "It would run on another event loop.  Await it in the test.")
        if name.startswith("_mini_servers"):
            names = [each for each in self._running.item.fixturenames if hasattr(plugin, each)]
            name = next(each for each in names if each not in NO_PROCESSES and not each.startswith("_"))
            refusals.refuse(
                f"The fixture {name}", "It starts a real process.  Use a server of `sim`, such as sim.redis()."
            )
        if name == "_mini_simulate":
            fixturedef.func = lambda **_: self._running.simulate
        return (yield)


def main(file: str, folder: str, channel: int, arguments: list[str]) -> NoReturn:
    """Collect `file` with pytest's `arguments`, and serve the requests that come on the descriptor `channel`."""
    libraries.install()
    databases.install()
    identity.install()
    # pytest would warn that our plugin was imported before it has started.
    ours = ["--capture=no", "-Wignore::pytest.PytestAssertRewriteWarning"]
    sys.exit(pytest.main([*arguments, *ours], plugins=[Worker(file, Path(folder), channel)]))
