"""No failed check is lost, and a restart is a new process.  One run of pytest serves all these tests."""

import re

import pytest

from tests.testing.simulating.project import reports_in, run_pytest

CHECKS = """
import asyncio, contextlib, logging, sys, traceback, warnings
import pytest
from mini_infra.testing import simulated

once = simulated(seeds=1)

async def wrong():
    assert 1 == 2

async def group():
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(wrong())

async def kept():
    await asyncio.sleep(100, asyncio.create_task(group()))

async def returned():
    await asyncio.sleep(0.1, asyncio.create_task(wrong()))

async def masked():
    try: await wrong()
    finally: raise ConnectionError

async def exited():
    try: await wrong()
    finally: sys.exit(0)

async def not_raised():
    with pytest.raises(KeyError): pass

async def callback():
    asyncio.get_running_loop().call_soon(pytest.fail, "paid twice")
    await asyncio.Future()

async def gathered():
    await asyncio.gather(not_raised(), return_exceptions=True)

async def warned():
    warnings.warn("old")

async def logged():
    try: await wrong()
    except Exception: logging.exception("500")

async def swallowed():
    await asyncio.gather(wrong(), return_exceptions=True)

async def cut_short():
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(asyncio.sleep, 100)
        await wrong()

def on_a_host(main, **options):
    @pytest.mark.filterwarnings("error")
    @simulated(seeds=1, **options)
    async def test(sim):
        sim.start("worker", main)
        await asyncio.sleep(5)
        sim.kill("worker")
    return test

for main in group, kept, returned, masked, exited, not_raised, callback, gathered, warned:
    globals()[f"test_{main.__name__}"] = on_a_host(main)
for main in logged, swallowed, cut_short:
    globals()[f"test_{main.__name__}"] = on_a_host(main)
test_lenient = on_a_host(logged, strict=False)

@once
async def test_own_group(sim):
    await group()

@once
async def test_subtest(sim, subtests):
    with subtests.test():
        await wrong()

@pytest.mark.filterwarnings("error")
@once
async def test_never_awaited(sim):
    wrong()

@once
async def test_plugin(sim, request):
    request.node.soft_failure = True

@once
async def test_logs(sim):
    import loguru, structlog
    logging.makeLogRecord({})
    warnings.warn("old")
    try: {}["key"]
    except KeyError:
        logging.error("startup: %s", traceback.format_exc())
        loguru.logger.exception("from {}", "loguru")
        structlog.get_logger().exception("from structlog", order=7)
    assert False

@once
async def test_library_assertion(sim):
    async def main():
        try: asyncio.StreamWriter(None, None, "no reader", None)
        finally: raise ConnectionError
    sim.start("worker", main)
    await asyncio.sleep(5)

async def restarted(sim, *words, **named):
    sim.start("worker", *words, **named)
    for _ in range(2):
        await asyncio.sleep(1)
        sim.kill("worker")
        sim.start("worker")
    await asyncio.sleep(1)

@simulated(seeds=1)
async def test_forgotten(sim):
    await restarted(sim, "shop.worker:pay", ledger := [], fresh=["common"])
    assert ledger == ["shop", "common", "environment"] * 3

@once
async def test_survived(sim):
    await restarted(sim, "shop.worker:pay", ledger := [])
    assert ledger.count("common") == 3

@once
async def test_two_hosts(sim):
    assert "h11" in sys.modules and "shop" not in sys.modules
    for name in "one", "two":
        sim.start(name, "shop.worker:serve")
    for name in "one", "two", "one":
        await asyncio.sleep(1)
        reader, writer = await asyncio.open_connection(name, 80)
        await asyncio.sleep(1)
        writer.write(b"?")
        assert await reader.readline() == f"{name} {name}\\n".encode()

@simulated(seeds=1)
async def test_stale(sim):
    await restarted(sim, "shop.worker:pay", [])
    from shop.worker import SEEN
    assert not SEEN

@once
async def test_misspelled(sim):
    await restarted(sim, "shop.worker:pai")
"""
WORKER = """
import asyncio, os, socket
import common

SEEN, HOST = {}, socket.gethostname()

async def pay(ledger):
    for name, seen in [("shop", SEEN), ("common", common.SEEN), ("environment", os.environ)]:
        if "PAID" not in seen:
            seen["PAID"] = "yes"
            ledger.append(name)

class Answer(asyncio.Protocol):
    def connection_made(self, transport):
        from shop.worker import HOST
        self.transport, self.host = transport, HOST
    def data_received(self, data):
        from shop.worker import HOST
        self.transport.write(f"{self.host} {HOST}\\n".encode())

async def serve():
    await (await asyncio.get_running_loop().create_server(Answer, port=80)).serve_forever()
"""
CONFTEST = """
import pytest

@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    yield
    assert not hasattr(item, "soft_failure")
"""
FILES = {
    "test_it.py": CHECKS,
    "conftest.py": CONFTEST,
    "common.py": "import h11\nSEEN = {}",
    "shop/__init__.py": "",
    "shop/worker.py": WORKER,
}
FAILURES = {
    **dict.fromkeys(["group", "kept", "returned", "masked", "exited", "own_group", "subtest"], ("assert 1 == 2",)),
    **dict.fromkeys(["not_raised", "gathered"], ("DID NOT RAISE",)),
    **dict.fromkeys(["logged", "swallowed", "cut_short"], ("was caught or cut short", "assert 1 == 2")),
    "stale": ["imports shop, shop.worker, but sees no host's copy"],
    "callback": ["paid twice"],
    "warned": ["UserWarning: old"],
    "never_awaited": ["coroutine object wrong"],
    "plugin": ["soft_failure"],
    "logs": ["UserWarning: old", "startup: KeyError", "from loguru: KeyError", "from structlog order=7: KeyError"],
    "survived": ["The globals of common have survived a restart"],
    "misspelled": ["has no attribute 'pai'", "shop.worker:pai cannot be imported"],
}


@pytest.fixture(scope="module")
def printed(tmp_path_factory):
    """What pytest prints.  A replay starts no second worker for each failure."""
    project = tmp_path_factory.mktemp("project")
    (project / "shop").mkdir()
    for name, source in FILES.items():
        (project / name).write_text(source)
    return run_pytest(project, "-rp", "--show-capture=no", "--mini-replay=0", "-p", "pytest_cov.plugin", "--cov=shop")


@pytest.mark.parametrize("test", FAILURES)
def test_a_failure_is_reported_with_its_cause(printed, test):
    report = reports_in(printed)[test]
    assert [each for each in FAILURES[test] if each not in report] == [], report


@pytest.mark.parametrize("test", ["library_assertion", "forgotten", "two_hosts", "lenient"])
def test_a_correct_test_passes(printed, test):
    assert f"PASSED test_it.py::test_{test}\n" in printed, printed


def test_the_summary_tells_of_a_caught_check(printed):
    assert re.search(r"test_lenient.*\n.*A check has failed", printed), printed


def test_coverage_counts_the_lines_that_ran_on_hosts(printed):
    assert re.search(r"shop/worker.py .* 100%", printed), printed
