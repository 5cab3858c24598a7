"""A load reaches the concurrency of its row.  The baseline withholds its responses until the whole window has come."""

import asyncio
import os
from collections import Counter
from functools import partial

import pytest

from bench.kafka import baseline, driver
from bench.kafka.rows import ROWS

pytestmark = pytest.mark.processes

BY_KEY = {row.key: row for row in ROWS}
PRODUCE = 0
FETCH = 1


class Withholding(baseline.Broker):
    """A broker that withholds produces and fetches until it has `window` of them.  It does so `times` times."""

    def __init__(self, folder, window, times):
        super().__init__(0, folder)
        self.window = window
        self.times = times
        self.connections = []
        self.withheld = []
        self.windows = []  # for each release, the number of requests of each connection

    def accept(self):
        connection = baseline.Connection(self)
        for key in (PRODUCE, FETCH):
            connection.handlers[key] = partial(self.withhold, connection, connection.handlers[key])
        self.connections.append(connection)
        return connection

    def withhold(self, connection, handler, frame, *rest):
        if len(self.windows) == self.times:
            handler(frame, *rest)
            return
        self.withheld.append((connection, partial(handler, memoryview(bytearray(frame)), *rest)))
        if len(self.withheld) == self.window:
            asyncio.get_running_loop().call_soon(self.release)

    def release(self):
        requests = Counter(connection for connection, _ in self.withheld)
        self.windows.append(list(requests.values()))
        for _, handle in self.withheld:
            handle()
        self.withheld = []
        for connection in requests:
            connection.answer_frames()

    def measure(self, partitions, what, *arguments):
        """Serve one run of the driver on a new topic, and return its figures."""

        async def serving():
            async with await asyncio.get_running_loop().create_server(self.accept, "127.0.0.1", 0) as server:
                self.port = server.sockets[0].getsockname()[1]
                try:
                    return await asyncio.to_thread(driver.measure, what, f"127.0.0.1:{self.port}", "t", *arguments)
                finally:
                    for connection in self.connections:
                        connection.transport.abort()

        self.create("t", partitions)
        try:
            return asyncio.run(serving())
        finally:
            self.delete("t")


@pytest.mark.parametrize(
    ("key", "window", "batch_kb"),
    [
        ("full", [5, 5, 5, 5], 252),
        ("100", [5, 5, 5, 5], 101),
        ("10", [32, 32, 32, 32], 10),
        ("1", [32, 32, 32, 32], 1),
        ("small", [5, 5, 5, 5], 252),
        ("idempotent", [5, 5, 5, 5], 10),
        ("latency", [1], 0),
        ("3-full", [5, 5], 252),
        ("3-10", [32, 32], 10),
        ("3-small", [5, 5], 252),
        ("3-latency", [1], 0),
    ],
)
def test_the_producers_fill_their_windows_again_with_batches_of_the_rows_size(tmp_path, key, window, batch_kb):
    class Weighing(Withholding):
        def delete(self, topic):
            self.stored_bytes = sum(os.fstat(partition.file).st_size for partition in self.topics[topic])
            super().delete(topic)

    row = BY_KEY[key]
    requests = 2 * sum(window)
    broker = Weighing(tmp_path, sum(window), times=2)
    measured = broker.measure(
        row.partitions, "produce", *row.load, f"--messages={requests * row.records}", "--seconds=60"
    )
    assert (broker.windows, measured.requests) == ([window, window], requests)
    assert round(broker.stored_bytes / requests / 1024) == batch_kb


@pytest.mark.parametrize(("key", "window"), [("consume", [1]), ("consume4", [1, 1, 1, 1])])
def test_all_consumers_fetch_at_once(tmp_path, key, window):
    row = BY_KEY[key]
    broker = Withholding(tmp_path, sum(window), times=1)
    broker.measure(row.partitions, "fetch", f"--connections={row.connections}", "--seconds=0")
    assert broker.windows == [window]


def test_each_connection_of_a_crowd_has_a_request_beside_that_of_the_producer(tmp_path):
    broker = Withholding(tmp_path, 41, times=1)
    broker.measure(40, "crowd", "--connections=40", "--size=200", "--seconds=0.1")
    assert broker.windows == [[1] * 41]
