"""The test's side of the census: a server that can be counted, and a client that ends one thing after the other."""

import itertools
import json
import pickle
import socket
import ssl
import struct
from collections import Counter
from contextlib import ExitStack, contextmanager
from pathlib import Path

from mini_infra.testing.cluster import Cluster
from mini_infra.testing.remote import Remote
from tests.waiting import until

LARGE = 400_000
"""The bytes of a large request or reply.  That is more than the kernel takes for a connection of `Client.connected`."""
BYTES_EACH_MAX = LARGE // 10
WARM_UP, THINGS = 2, 10
ROUNDS_MAX = 12
"""A leak shows in every round.  A table that grows to its bound, or work that ends a little later, shows only in some."""
CENSUS = Path(__file__).with_name("census.py")
NUMBERS = itertools.count(1000)


class Counted:
    """The server of a setup, which runs with census.py and with these `changes`.  Of a cluster, the first node counts."""

    def __init__(self, setup, folder, changes=()):
        self.setup = setup
        self._folder = folder
        self._changes = changes

    def __enter__(self):
        with ExitStack() as stack:
            planted = self._folder / "planted"
            planted.write_bytes(pickle.dumps(self._changes))
            fixture = self.setup.fixture(self._folder, stack)
            owner = fixture._owner if isinstance(fixture, Cluster) else fixture
            owner._launcher = Remote(str(CENSUS), str(planted), owner.package, *owner.preloaded)
            stack.enter_context(fixture)
            self.server = fixture.nodes[0] if isinstance(fixture, Cluster) else fixture

            connection = stack.enter_context(socket.socket(socket.AF_UNIX))
            connection.settimeout(60)
            connection.connect(str(self.server.folder.with_name("census")))
            self._census = stack.enter_context(connection.makefile("rwb"))
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    def ask(self, method):
        self._census.write(f"{method}\n".encode())
        self._census.flush()
        return json.loads(self._census.readline())

    def settle(self):
        """Wait until the server has read all that was sent to it."""
        until(lambda: any(self.ask("has_read_all") for _ in range(5)))

    def count(self):
        self.settle()
        self.setup.before_count(self.server)
        self.settle()
        return self.ask("count")


def leftovers(before, after, kept_blocks, kept_types):
    """Yield what THINGS things have left between two counts."""
    grown = Counter(after["objects"]) - Counter(before["objects"])
    if objects := {kind: more for kind, more in grown.most_common() if more >= THINGS / 2 and kind not in kept_types}:
        yield f"objects stay: {objects}"
    for what, each_max in {"blocks": kept_blocks + 1, "bytes": BYTES_EACH_MAX, "files": 0.25}.items():
        each = (after[what] - before[what]) / THINGS
        if each >= each_max:
            yield f"{what} stay: {each} for each thing"

    # The collector counts objects and not bytes.  And if it is tuned, it comes only for what `count_ended` has counted.
    in_cycles = after["objects_in_cycles"]
    if after["bytes_in_cycles"] >= THINGS * BYTES_EACH_MAX:
        yield f"buffers wait for the collector: {after['bytes_in_cycles'] // THINGS} bytes for each thing, in {in_cycles}"
    is_counted = after["counted_as_ended"] - before["counted_as_ended"] >= THINGS / 2
    if after["collects_seldom"] and not is_counted and max(in_cycles.values(), default=0) >= THINGS:
        yield f"cycles are not counted: {in_cycles}"


class Client:
    """What a case gets.  It connects to the port for `purpose`, with TLS if "tls" is in that."""

    def __init__(self, counted, purpose, rounds_max=ROUNDS_MAX):
        self.server = counted.server
        self.settle = counted.settle
        self.purpose = purpose
        self.port = counted.server._port(purpose)
        self._counted = counted
        self._rounds_max = rounds_max
        self._number = 0
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._tls.check_hostname, self._tls.verify_mode = False, ssl.CERT_NONE

    def things(self, kept_blocks=0, kept_types=()):
        """Yield a new number for each thing that the case is to begin and end.  Raises AssertionError for leftovers.

        Each thing may leave `kept_blocks` of memory, and objects of `kept_types`, in a table that has a bound.  The case
        says which table that is.
        """
        logged = len(self.server.log)
        yield from self._numbers(WARM_UP)
        self.settle()
        self._counted.ask("begin")
        after = self._counted.count()
        for _ in range(self._rounds_max):
            before = after
            yield from self._numbers(THINGS)
            after = self._counted.count()
            if not (left := list(leftovers(before, after, kept_blocks, kept_types))):
                break
        assert not left, "\n".join([*left, *self._counted.ask("origins")])
        self._counted.ask("end")
        log = self.server.log[logged:]
        assert "Traceback" not in log, log[:3000]

    def _numbers(self, count):
        for self._number in itertools.islice(NUMBERS, count):
            yield self._number

    @contextmanager
    def connected(self, alpn=None):
        """Yield a socket.  In the end, every second one is closed, and the others are reset."""
        with ExitStack() as stack:
            connection = stack.enter_context(socket.socket())
            connection.settimeout(60)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # The kernel sizes the server's buffer by the segments.  With those of the loopback, it would take megabytes.
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8192)
            connection.connect((self.server.host, self.port))
            if "tls" in self.purpose:
                self._tls.set_alpn_protocols([alpn or "http/1.1"])
                connection = stack.enter_context(self._tls.wrap_socket(connection))
            yield connection
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", self._number % 2, 0))


def read_until(connection, end):
    """Return what arrives until `end` is among it."""
    received = b""
    while end not in received:
        more = connection.recv(4096)
        assert more, f"the server has closed after {received[:500]!r}"
        received += more
    return received
