"""What cannot be simulated is refused, with the user's line and the workaround.  One run of pytest serves most tests."""

import socket
import subprocess
import sys

import pytest

from tests.testing.simulating.project import reports_in, run_pytest

PROJECT = """
import asyncio, multiprocessing, os, socket, ssl, subprocess, sys, threading, time
from socket import getaddrinfo
import confluent_kafka, pytest, pytest_asyncio, redis
from mini_infra.testing import simulated

LISTENING = "127.0.0.1", int(os.environ["LISTENING"])
once = simulated(seeds=1)

@once
async def test_thread(sim):
    threading.Thread(target=print).start()

@once
async def test_retried(sim):
    async def worker():
        while True:
            try:
                redis.Redis(*LISTENING).ping()
            except BaseException:
                await asyncio.sleep(1)
    sim.start("worker", worker)
    await asyncio.sleep(5)

@once
async def test_socket(sim):
    socket.socket().connect(LISTENING)

@once
async def test_lookup(sim):
    getaddrinfo(*LISTENING)

@once
async def test_stream(sim):
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection(*LISTENING)

@once
async def test_tls(sim):
    await asyncio.open_connection(*LISTENING, ssl=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))

@once
async def test_process(sim):
    subprocess.run([sys.executable, "-V"])

@once
async def test_spawned(sim):
    multiprocessing.get_context("spawn").Process(target=print).start()

@once
async def test_sleep(sim):
    time.sleep(1)

@once
async def test_in_c(sim):
    confluent_kafka.Producer({})

@once
async def test_asyncpg(sim):
    import asyncpg
    await asyncpg.create_pool(host=LISTENING[0], port=LISTENING[1])

@once
async def test_setting(sim):
    await sim.redis(settings={"port": 7000})

@once
async def test_fixture(sim, redis_url):
    pass

@pytest.fixture
def impatient(monkeypatch):
    monkeypatch.setattr("mini_infra.testing.simulating.watchdog.TIMEOUT_S", 3)

@once
async def test_busy(sim, impatient):
    while True: pass

@once
async def test_lock(sim, impatient):
    with (lock := threading.Lock()), lock: pass

@pytest_asyncio.fixture
async def account():
    pass

@once
async def test_async_fixture(sim, account):
    pass

@once
async def test_version(sim):
    import aiokafka.producer.message_accumulator
"""


@pytest.fixture(scope="module")
def listener():
    """A real port, which the project tries to reach."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        yield listener


@pytest.fixture(scope="module")
def said(tmp_path_factory, listener):
    """The report of each failed test.  The project has an aiokafka of its own, which lacks the name that a shim replaces."""
    project = tmp_path_factory.mktemp("project")
    (project / "test_it.py").write_text(PROJECT)
    (project / "aiokafka/producer").mkdir(parents=True)
    for name in ("__init__", "producer/__init__", "producer/message_accumulator"):
        (project / f"aiokafka/{name}.py").touch()
    port = str(listener.getsockname()[1])
    return reports_in(run_pytest(project, "-rN", "-p", "pytest_asyncio.plugin", LISTENING=port))


@pytest.mark.parametrize(
    ("test", "words"),
    [
        ("thread", ["A thread cannot be used", "asyncio.to_thread", "mini_chaos", "test_it.py:12: threading.Thread"]),
        ("retried", ["A blocking client", "redis.asyncio", "mini_chaos", "redis.Redis(*LISTENING).ping()"]),
        ("socket", ["a socket of the machine", "socket.socket().connect"]),
        ("lookup", ["a socket of the machine", "getaddrinfo(*LISTENING)"]),
        ("tls", ["TLS cannot be used", "asyncio.open_connection"]),
        ("process", ["A process cannot be used", "sim.start(name, main)", "subprocess.run"]),
        ("spawned", ["A process cannot be used", "multiprocessing"]),
        ("sleep", ["Await asyncio.sleep", "time.sleep(1)"]),
        ("in_c", ["Use aiokafka", "confluent_kafka.Producer"]),
        ("asyncpg", ["asyncpg cannot be used", "aiosqlite", "mini_chaos"]),
        ("setting", ["The setting port cannot be used", "sim.redis"]),
        ("fixture", ["The fixture redis_url cannot be used"]),
        ("async_fixture", ["The async fixture account cannot be used"]),
        ("version", ["This version of aiokafka", "lacks aiokafka.producer.message_accumulator.BatchBuilder.append"]),
        ("busy", ["has not reached an `await`", "while True: pass"]),
        ("lock", ["waits for a lock of threads", "threading.Lock()"]),
    ],
)
def test_a_refusal_says_what_is_wrong_and_offers_no_replay(said, test, words):
    assert [each for each in words if each not in said[test]] == [], said[test]
    assert "--mini-replay" not in said[test] and "A library has done that" not in said[test]


def test_no_run_reaches_a_real_port(said, listener):
    assert "stream" not in said, said["stream"]
    with pytest.raises(BlockingIOError):
        listener.accept()


def test_the_plugin_imports_no_simulator_and_patches_nothing():
    program = """
import datetime, os, random, socket, sqlite3, sys, threading, time, pytest
owners = datetime.datetime, os, random.Random, socket.socket, sqlite3, threading.Thread, time
before = [dict(vars(each)) for each in owners]
import mini_infra.testing.plugin
assert before == [dict(vars(each)) for each in owners]
print(*sorted(name.rpartition(".")[2] for name in sys.modules if "simulat" in name))
"""
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert ran.stdout == "decorator runs simulating\n", ran.stdout + ran.stderr
