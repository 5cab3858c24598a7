"""The setup that all tests share."""

import fcntl
import gc
import os
import re
import signal
from zlib import crc32

import pytest

try:
    from hypothesis import HealthCheck, settings
    from hypothesis.internal.conjecture import providers
except ModuleNotFoundError:
    raise pytest.UsageError("The tests' libraries are missing. Type `make setup`, and use .venv/bin/pytest.") from None

from serving.open_files import allow_many_files
from serving.system import file_limits
from tests.effort import THOROUGH, grows

pytest_plugins = ["pytester", "tests.tiers", "tests.forks.plugin", "tests.leftovers"]

# On a busy machine, Hypothesis must not fail a test for being slow.  Only a thorough run draws new examples each time.
settings.register_profile(
    "untimed",
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    max_examples=100 if THOROUGH else 40,
    derandomize=not THOROUGH,
)
settings.load_profile("untimed")

# Hypothesis parses every imported file of ours for constants to try, and has no setting for that.  It takes many seconds,
# and makes a test's examples depend on the files that were imported before.  So only a thorough run does it.
if not THOROUGH:
    providers.is_local_module_file = lambda _: False

# A shell starts a background job with SIGINT ignored.  Our children would inherit that, and never see a test's Ctrl-C.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

# `nohup` does the same with SIGHUP.  An empty handler still protects this process, and no new program inherits it.
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)

# The variables of the `make` that runs these tests must not reach a `make` that a test starts.
os.environ.pop("MAKEFLAGS", None)

if file_limits()[0] < 1024:  # as on macOS; some tests open hundreds of connections
    allow_many_files()

LONG_FILE = re.compile(
    r"tests/(contracts|chaos|hosts|lab|learn|manual|oracles|page|project|released|simulation/replay|testing)/"
    r"|.*/test_(algorithms|cluster|data_folder|fuzz|golden|identity|kafka|kio|memory|redis|server)\.py"
)
LONGEST_FILE = "tests/chaos/test_planted_bugs.py"


@pytest.fixture(scope="session", autouse=True)
def own_state_folder(tmp_path_factory):
    """Keep the logs of the labs' commands out of the user's home.  A lab that a test kills would leave them there."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(tmp_path_factory.mktemp("state")))
        yield


def pytest_addoption(parser):
    parser.addoption("--reverse-files", action="store_true", help="Run the files in the reverse of their usual order.")


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Turn the garbage collector off while the tests are imported.  Nearly all of those objects stay."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    """Let only one worker at a time import a file.  The first one compiles it, and the others then find its bytecode."""
    if not (isinstance(collector, pytest.Module) and hasattr(collector.config, "workerinput")):
        return (yield)
    with collector.path.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    """Keep a thorough run to the tests that grow, and shuffle the files of a parallel run, always in the same way.

    Files that keep a core busy then run beside files that wait.  No long file is among the last ones, so both cores stay
    busy until the end.
    """

    def place(item):
        file = item.nodeid.partition("::")[0]
        if file == LONGEST_FILE:
            return 0
        return crc32(file.encode()) * (0.6 if LONG_FILE.match(file) else 1)

    if THOROUGH:
        items[:] = filter(grows, items)
    if hasattr(config, "workerinput"):
        items.sort(key=place)
    if config.getoption("reverse_files"):
        positions = {item.path: position for position, item in enumerate(items)}
        items.sort(key=lambda item: -positions[item.path])


@pytest.fixture(autouse=True, scope="module")
def frozen_heap():
    """Hide the objects of pytest and of all imported modules from the garbage collector.

    Every simulated run ends with a full collection, which would otherwise take longer than most runs themselves.
    """
    gc.collect()
    gc.freeze()
