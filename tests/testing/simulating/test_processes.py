"""What each process of the application has for itself."""

import asyncio
import os
import platform
import signal
import socket
from os import getpid

import aio_pika
import faststream.rabbit  # noqa: F401  (a run need not import it then)
import psutil
import pytest

from mini_infra.testing import simulated

once = simulated(seeds=1)
FASTSTREAM = """
import os
from faststream import FastStream
from faststream.rabbit import RabbitBroker

broker = RabbitBroker(os.environ["BROKER"])
app = FastStream(broker)

@broker.subscriber("questions")
@broker.publisher("answers")
async def answer(question: str):
    return question.upper()
"""


@once
async def test_faststream_in_a_module_global_recovers_from_each_kill(sim, tmp_path, monkeypatch):
    (tmp_path / "oracle.py").write_text(FASTSTREAM)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("BROKER", url := await sim.rabbit())
    sim.start("worker", "oracle:app.run")
    async with await aio_pika.connect(url) as connection:
        channel = await connection.channel()
        answers = await channel.declare_queue("answers", durable=True)
        for word in b"one", b"two", b"three":
            await asyncio.sleep(1)
            await channel.default_exchange.publish(aio_pika.Message(word), "questions")
            await asyncio.sleep(1)
            assert (await answers.get(no_ack=True)).body == word.upper()
            sim.kill("worker")
            sim.start("worker")


@once
async def test_each_process_has_its_own_name_pid_and_tasks(sim):
    pids = {getpid()}

    async def main(name):
        assert socket.gethostname() == platform.node() == os.uname().nodename == name
        assert psutil.Process(getpid()).memory_info().rss
        child = asyncio.create_task(asyncio.sleep(100))
        assert asyncio.all_tasks() == {asyncio.current_task(), child}
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, pids.add, getpid())
        os.kill(getpid(), signal.SIGTERM)
        await child

    for name in "one", "two":
        sim.start(name, main, name)
    await asyncio.sleep(1)
    sim.kill()
    sim.start("one", "two")
    await sim.eventually(lambda: len(pids) == 5)


@once
async def test_a_wrong_program_gets_a_clear_error(sim):
    for program, fresh, text in [
        ("shop.worker.main", [], "does not have the form"),
        ("shoop:main", [], "'shoop' is not the name"),
        ("aio_pika:connect", "aiormq", "must be a list"),
        ("aio_pika:connect", ["aiormq.tools"], "top-level"),
        ("aio_pika:connect", ["asyncio"], "cannot be imported afresh"),
    ]:
        with pytest.raises(ValueError, match=text):
            sim.start("worker", program, fresh=fresh)


@once
async def test_eventually_takes_none_for_success_only_from_a_function_that_only_asserts(sim):
    loop = asyncio.get_running_loop()
    end = loop.time() + 3

    async def asserts():
        assert loop.time() >= end

    def looks_up():
        assert loop.is_running()
        return {}.get("key")

    def forgets_to_return():
        loop.is_closed()

    await sim.eventually(asserts)
    assert loop.time() == end
    for condition in looks_up, forgets_to_return, lambda: None:
        with pytest.raises(AssertionError, match="must return a true value"):
            await sim.eventually(condition, timeout_s=1)
