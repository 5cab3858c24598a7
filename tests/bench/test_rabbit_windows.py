"""A load reaches the concurrency of its row.  The baseline withholds its replies until the whole window has come."""

import asyncio
import os

import pytest

from bench.rabbit import baseline
from bench.rabbit.load import Preparing, drive
from bench.rabbit.rows import ROWS, prepared
from chaos.rabbit.wire import content, frame, method

pytestmark = pytest.mark.processes

BY_KEY = {row.key: row for row in ROWS}


class Withholding(baseline.Baseline):
    """A broker that neither confirms nor delivers before it has `window` more messages."""

    def __init__(self, folder, window):
        super().__init__(folder)
        self.window = window
        self.clients = []
        self.windows = []  # how many messages each release has answered

    def accept(self):
        self.clients.append(baseline.Client(self))
        return self.clients[-1]

    def flush(self):
        withheld = sum(client.published for client in self.clients) - sum(self.windows)
        if withheld >= self.window:
            self.windows.append(withheld)
        if withheld >= self.window or not withheld:
            super().flush()


def serve(broker, accept, load):
    """Serve until `load(port)` returns, and return its result."""

    async def serving():
        server = await asyncio.get_running_loop().create_server(accept, "127.0.0.1", 0)
        async with server:
            try:
                return await asyncio.to_thread(load, server.sockets[0].getsockname()[1])
            finally:
                for client in broker.clients:
                    client.transport.abort()

    try:
        return asyncio.run(serving())
    finally:
        os.close(broker.log)


@pytest.mark.parametrize(
    ("key", "window"),
    [("kept-100", 100), ("kept-1k", 100), ("kept-10k", 100), ("passed", 100), ("restart", 5000)],
)
def test_a_publisher_fills_its_window_of_confirms_again_and_again(tmp_path, key, window):
    def load(port):
        with prepared(port, BY_KEY[key]):
            return drive(port, *BY_KEY[key].load, f"--count={3 * window}", "--seconds=60")

    broker = Withholding(tmp_path, window)
    measured = serve(broker, broker.accept, load)
    assert (broker.windows, measured.confirmed) == ([window] * 3, 3 * window)


@pytest.mark.parametrize("key", ["transient", "fanout", "topic"])
def test_a_publisher_without_confirms_is_5000_messages_ahead_of_the_consumers(tmp_path, key):
    def load(port):
        with prepared(port, BY_KEY[key]):
            return drive(port, *BY_KEY[key].load, "--count=5000", "--seconds=60")

    broker = Withholding(tmp_path, 5000)
    serve(broker, broker.accept, load)
    assert broker.windows == [5000]


def test_a_consumer_with_acks_asks_for_a_prefetch_of_100(tmp_path):
    def load(port):
        with prepared(port, BY_KEY["drain-ack"]):
            drive(port, "--publishers=1", "--window=300", "--count=300", "--seconds=60")
            return drive(port, "--consumers=1", *BY_KEY["drain-ack"].load, "--count=300", "--seconds=60")

    broker = Withholding(tmp_path, 300)
    measured = serve(broker, broker.accept, load)
    assert (broker.clients[-1].prefetch, measured.delivered) == (100, 300)


def test_the_time_of_a_consumer_includes_the_wait_for_its_first_delivery(tmp_path):
    def load(port):
        with prepared(port, BY_KEY["drain"]):
            drive(port, "--publishers=1", "--window=1", "--count=1", "--seconds=60")
            return drive(port, "--consumers=1", "--count=1", "--seconds=60")

    broker = Withholding(tmp_path, 1)
    assert serve(broker, broker.accept, load).seconds > 0


@pytest.mark.parametrize(("body_bytes", "batch"), [(100, 335), (100_000, 1)])
def test_a_backlog_is_filled_with_transient_messages_in_batches_of_50_kb(tmp_path, body_bytes, batch):
    class Blocked(baseline.Client):
        """A client whose third batch is not confirmed, because the broker blocks it."""

        def confirm(self, tag):
            if tag <= 2 * batch:
                super().confirm(tag)
            elif tag >= 3 * batch:
                self.transport.write(frame(1, 0, method("connection.blocked", "full")))

    def accept():
        broker.clients.append(Blocked(broker))
        return broker.clients[-1]

    def load(port):
        with Preparing(port) as client:
            client.queue("q0")
            return client.publish_until_blocked("q0", body_bytes)

    broker = Withholding(tmp_path, batch)
    confirmed, _ = serve(broker, accept, load)
    assert (broker.windows, confirmed) == ([batch] * 3, 2 * batch)
    without_delivery_mode = content(bytes(body_bytes), {})
    assert {stored for _, stored in broker.queues["q0"].messages} == {without_delivery_mode}


def test_eight_clients_connect_at_once(tmp_path):
    class Unheard(baseline.Client):
        """A client whose protocol header is answered only when all eight have sent theirs."""

        def data_received(self, data):
            if self in broker.clients:
                super().data_received(data)
                return
            broker.clients.append(self)
            if len(broker.clients) == 8:
                for client in broker.clients:
                    client.data_received(data)

    def load(port):
        return drive(port, *BY_KEY["connect"].load, "--seconds=0", what="connect")  # each client connects once

    broker = Withholding(tmp_path, 1)
    measured = serve(broker, lambda: Unheard(broker), load)
    assert (len(broker.clients), measured.published) == (8, 8)
