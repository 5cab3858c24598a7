"""One cell of the table of shares: a whole balancer, its backends and one kind of clients, in virtual time."""

import asyncio
import re
from contextlib import closing, suppress
from random import Random

from chaos.lb import grpc_peers
from lb.balancing import ALGORITHMS
from lb.config.configuration import Files
from lb.config.reading import read_configuration
from lb.options import OPTIONS
from lb.server import Machine, Server
from mini_infra.learn.lessons.lb.balancing import BLIND
from serving.background import Background
from tests.lb.rig import HOST, now

PORT = 80
WORK_SECONDS = 0.05
RATE = 240
"""The requests per second of concurrent clients, so twelve are in flight."""
REQUESTS = 240
CLIENTS = ("http", "http_serial", "tcp", "tcp_serial", "grpc")
"""Serial clients wait for each other.  Those of `http` keep their connections alive, and `grpc` is HTTP/2 on both sides."""
BY_TIME = ("least_response_time", "peak_ewma")
UPGRADE = "Connection: upgrade\r\nUpgrade: websocket\r\n"
ENDLESS = ("/stream", "/websocket")


class Origin:
    """A backend that counts its requests.  A response to one of the paths in ENDLESS stays silent after its head."""

    def __init__(self, port, random, is_grpc):
        self.port = port
        self.random = random
        self.is_grpc = is_grpc
        self.seconds = WORK_SECONDS
        self.errors_left = 0
        self.requests = 0
        self.writers = []

    async def start(self):
        self.server = await asyncio.start_server(self.serve, HOST, self.port)

    def kill(self):
        self.server.close()
        for writer in self.writers:
            writer.transport.abort()

    async def work(self, path):
        """Take the time of one request, and return its status."""
        if path != "/uncounted":
            self.requests += 1
        if self.errors_left:
            self.errors_left -= 1
            return 503
        await asyncio.sleep(self.seconds * self.random.uniform(0.5, 1.5))
        return 200

    async def serve(self, reader, writer):
        self.writers.append(writer)
        with closing(writer), suppress(OSError, EOFError, asyncio.CancelledError):
            if self.is_grpc:
                await grpc_peers.Channel(reader, writer, grpc_peers.Server(self.serve_call)).reading
                return
            while head := await reader.readuntil(b"\r\n\r\n"):
                path = head.split()[1].decode()
                status = await self.work(path)
                if path == "/websocket":
                    writer.write(f"HTTP/1.1 101 X\r\n{UPGRADE}\r\n".encode())
                else:
                    writer.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n" % (status, path == "/stream"))

    async def serve_call(self, call):
        path = call.fields[":path"]
        status = await self.work(path)
        if path == "/stream":
            call.send_fields(grpc_peers.HEAD)
        else:
            call.send_fields((*grpc_peers.HEAD, ("grpc-status", "0" if status == 200 else "14")), last=True)


class Cell:
    def __init__(self, clients, algorithm, seed):
        self.protocol = clients.removesuffix("_serial")
        self.is_serial = clients.endswith("_serial")
        self.algorithm = algorithm
        self.random = Random(seed)
        self.timeout = 2  # of the clients
        self.peers = slice(1, None)  # the backends that must get even shares
        self.listed = ""  # the content of the file of backends
        self.cookies = {}
        self.idle = []
        self.streams = []

        # What the algorithm can know about the backends.
        self.is_weighted = ALGORITHMS[algorithm].weighted
        self.is_keyed = ALGORITHMS[algorithm].keyed
        self.sees_load = algorithm not in BLIND and not self.is_serial
        self.sees_times = algorithm in BY_TIME and self.protocol != "tcp"

    def toml(self):
        listener = {"http": "", "tcp": 'mode = "tcp"\naccept_proxy = "127.0.0.0/8"', "grpc": "http2 = true"}
        lines = [f'[[listeners]]\nlisten = {PORT}\npool = "p"', listener[self.protocol], "[pools.p]", self.settings]
        members = [
            f"{{ address = {origin.port}, weight = {weight}, standby = {str(index in self.standbys).lower()} }}"
            for index, (origin, weight) in enumerate(zip(self.origins, self.weights, strict=True))
            if weight
        ]
        lines += [f'algorithm = "{self.algorithm}"', f"backends = [{', '.join(members)}]"]
        if self.protocol == "grpc":
            lines.append("http2 = true")
        if ALGORITHMS[self.algorithm].keyed and self.protocol != "tcp":
            lines.append('hash_by = "header:user"')
        return "\n".join(lines)

    async def start(self, settings="", weights=(1, 1, 1, 1), standbys=()):
        """Start all, warm it up, and return the first backend.  Ports begin at 8000, and a weight of 0 leaves one out."""
        self.settings = settings
        self.weights = list(weights)
        self.standbys = standbys
        self.origins = [Origin(8000 + index, self.random, self.protocol == "grpc") for index in range(len(weights))]
        for origin in self.origins:
            await origin.start()

        files = Files(lambda path: self.listed.encode(), lambda path: self.listed, None)
        machine = Machine(now, lambda: 1_800_000_000_000, Random(self.random.random()), b"secret", files, None)
        self.server = Server(OPTIONS.load(), lambda: read_configuration(self.toml(), files), machine, Background())
        await self.server.start()
        if self.protocol == "grpc":
            self.channel = grpc_peers.Channel(*await asyncio.open_connection(HOST, PORT))
        await self.traffic(24)
        return self.origins[0]

    async def reload(self):
        assert await self.server.reloaded() is None

    async def traffic(self, requests=REQUESTS, rate=RATE, path="/", before_each=None):
        """Send requests of new users at random times, and count from 0 how many each backend gets."""
        for origin in self.origins:
            origin.requests = 0
        due = now()
        async with asyncio.TaskGroup() as self.group:
            for number in range(requests):
                if before_each:
                    await before_each(number)
                await self.send(path, user="127.{}.{}.{}".format(*self.random.randbytes(3)))
                due += self.random.expovariate(rate)
                await asyncio.sleep(due - now())

    async def send(self, path, user):
        ask = self.call if self.protocol == "grpc" else self.get
        asking = self.group.create_task(ask(path, user))
        if self.is_serial:
            await asking
            await asyncio.sleep(0.002)  # the balancer sees the connection close

    async def get(self, path, user):
        self.idle = [(reader, writer) for reader, writer in self.idle if not reader.at_eof()]
        reader, writer = self.idle.pop() if self.idle else await asyncio.open_connection(HOST, PORT)
        proxy_header = f"PROXY TCP4 {user} {HOST} 1 1\r\n" if self.protocol == "tcp" else ""
        fields = UPGRADE if path == "/websocket" else self.cookies.get(user, "")
        writer.write(f"{proxy_header}GET {path} HTTP/1.1\r\nHost: x\r\nUser: {user}\r\n{fields}\r\n".encode())
        response = b""
        with suppress(OSError):
            async with asyncio.timeout(self.timeout):
                response = await reader.read(9999)

        if cookie := re.search(r"Cookie: [^;]+", response.decode()):
            self.cookies[user] = f"{cookie[0]}\r\n"
        if path in ENDLESS:
            self.streams.append(writer)
        elif response and self.protocol == "http" and not self.is_serial:
            self.idle.append((reader, writer))
        else:
            writer.close()

    async def call(self, path, user):
        call = self.channel.begin(path, [("user", user)])
        await call.send(b"", last=True)
        try:
            async with asyncio.timeout(self.timeout):
                await call.until(lambda: call.fields)
        except TimeoutError:
            call.reset()
