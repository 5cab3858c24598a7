"""One-file servers as real processes, and load that goes on during faults."""

import http.client
import itertools
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

from tests.learn.nano.rules import FOLDER
from tests.waiting import until
from tooling.processes.child import Child, reserved_port

HOST = "127.0.0.1"


def command(server, *arguments):
    """Return the command of a server.  With -I and -S, it can import only the standard library."""
    return [sys.executable, "-I", "-S", str(FOLDER / f"nano_{server}.py"), *map(str, arguments)]


class Cluster(ExitStack):
    def __init__(self, server, folder, size=1, options=()):
        super().__init__()
        self.ports = [reserved_port(self) for _ in range(size)]
        self.nodes = []
        for index, port in enumerate(self.ports):
            words = command(server, "--port", port, "--dir", folder / str(index), *options, "--peers", *self.ports)
            self.nodes.append(Child(f"node {index}", words, folder / f"{index}.log"))
            self.callback(self.nodes[-1].kill)

    def __enter__(self):
        try:
            self.start(*range(len(self.nodes)))
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *error):
        super().__exit__(*error)
        for node in self.nodes:
            assert "Traceback" not in node.log.read_text(), node.log

    def start(self, *indexes):
        def starts(node):
            return node.log.read_text().count("] ready") if node.log.exists() else 0

        before = {node: starts(node) for node in map(self.nodes.__getitem__, indexes)}
        for node in before:
            node.start()
        for node in before:
            node.wait_ready(lambda node=node: starts(node) > before[node], 60)

    @contextmanager
    def fault(self, kind, index):
        """Kill or freeze a node for a block."""
        node = self.nodes[index]
        begin, end = {"kill": (node.kill, lambda: self.start(index)), "freeze": (node.pause, node.resume)}[kind]
        begin()
        yield
        end()


class Load:
    """Calls `attempt(number)` on some threads.  `done` has the numbers for which it returned true, and `failed` the rest."""

    def __init__(self, attempt, threads=2, pause_s=0.02):
        self.done, self.failed, self.stopping, numbers = [], [], threading.Event(), itertools.count()

        def work():
            while not self.stopping.wait(pause_s):
                number = next(numbers)
                (self.done if attempt(number) else self.failed).append(number)

        self.pool = ThreadPoolExecutor(threads)
        self.workers = [self.pool.submit(work) for _ in range(threads)]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.pool.shutdown()
        for worker in self.workers:
            worker.result()

    def goes_on(self, count=10):
        goal = len(self.done) + count
        until(lambda: len(self.done) >= goal or any(worker.done() for worker in self.workers))


def request(port, path, method="GET", body=None, headers=None, timeout=30):
    """Return the status, body and headers of an HTTP response.  The status is 0 if there was none."""
    with closing(http.client.HTTPConnection(HOST, port, timeout=timeout)) as connection:
        try:
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            return response.status, response.read().decode(), response.headers
        except OSError, http.client.HTTPException:
            return 0, "", {}


def run(*words, **options):
    return subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=60, **options)
