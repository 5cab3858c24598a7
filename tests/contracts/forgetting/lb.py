"""What ends in the balancer: the connections and streams of each kind of listener, cached responses, and pools."""

import socket
import socketserver
import threading
import time
from contextlib import suppress
from dataclasses import replace

import psutil
from h2.events import DataReceived, PingAckReceived, StreamEnded, StreamReset

from chaos.planted import Change
from lb.admin.access_log import BATCH_SECONDS
from serving.open_connections import OpenConnections
from tests.certificates import self_signed
from tests.contracts import web
from tests.contracts.cases import Exempt
from tests.contracts.forgetting.cases import (
    CLOSED_STREAM,
    FILLING,
    Http2,
    Port,
    Setup,
    admin_port,
    half_a_body,
    http,
    is_refused,
    leaves_after_sending,
    leaves_during_reply,
)
from tests.contracts.forgetting.counting import LARGE, read_until
from tests.contracts.settings.lb import FromFile
from tests.waiting import until

FILE = """
listeners = [
  {{ listen = 8080, pool = "web", routes = [{{ path = "/cached/**", cache.size = "1MB", pool = "web" }}] }},
  {{ listen = {tls}, pool = "web", tls.certificate = "{certificate}" }},
  {{ listen = {http2}, pool = "web", http2 = true }},
  {{ listen = {tcp}, pool = "web", mode = "tcp" }},
  {{ listen = {udp}, pool = "datagrams", mode = "udp" }},
]
pools.web.backends = [{backend}]
pools.datagrams = {{ backends = [{udp_backend}], timeouts.idle = "50ms" }}
"""
RESPONSES = {
    b"GET /large": b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (2 * LARGE, FILLING),
    b"GET /cached": b"HTTP/1.1 200 OK\r\nCache-Control: max-age=999\r\nConnection: close\r\nContent-Length: 4\r\n\r\ndone",
}


class Backend(socketserver.BaseRequestHandler):
    """Sends one of RESPONSES, or nothing, and reads until the balancer closes."""

    def handle(self):
        with suppress(OSError):
            head = self.request.recv(4096)
            self.request.sendall(next((RESPONSES[start] for start in RESPONSES if head.startswith(start)), b""))
            while self.request.recv(LARGE):
                pass


class Balancer(FromFile):
    def _defaults(self):
        return {"admin-port": self._port("admin")}


def balancer(folder, stack):
    backend = stack.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Backend))
    threading.Thread(target=backend.serve_forever, args=(0.05,)).start()
    stack.callback(backend.shutdown)
    server = Balancer("")
    ports = {purpose: server._port(purpose) for purpose in ("tls", "http2", "tcp")}
    for purpose in ("udp_backend", "udp"):
        bound = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        bound.bind((server.host, 0))
        ports[purpose] = server._reserved[purpose] = bound.getsockname()[1]
    bound.close()  # the balancer binds this port itself
    server.text = FILE.format(backend=backend.server_address[1], certificate=self_signed(folder, "lb.test"), **ports)
    return server


def half_an_upload(client):
    for _ in client.things():
        with client.connected() as connection:
            h2 = Http2(connection)
            h2.send(h2.begin("POST", "/"), FILLING)
            h2.flush()
            client.settle()


def half_a_download(client):
    for _ in client.things():
        with client.connected() as connection:
            h2 = Http2(connection)
            h2.begin("GET", "/large")
            h2.wait_for(DataReceived)


def cancelled_streams(client):
    """The connection stays.  Every second reset arrives in the same read as its request.

    Closed streams are swept out in batches (`SWEEP_IDS`), so only every third or fourth round leaves nothing.
    """
    with client.connected() as connection:
        h2 = Http2(connection)
        for number in client.things(kept_blocks=CLOSED_STREAM):
            stream = h2.begin("POST", "/")
            if number % 2:
                h2.send(stream, FILLING)
                h2.flush()
                client.settle()
            h2.codec.reset_stream(stream)
            h2.codec.ping(bytes(8))
            h2.wait_for(PingAckReceived)


def refused_streams(client):
    """The path is invalid.  As much of the body as the window allows arrives together with it."""
    for _ in client.things():
        with client.connected() as connection:
            h2 = Http2(connection)
            h2.send(h2.begin("POST", "no slash"), FILLING[:65_000])
            h2.wait_for(StreamEnded | StreamReset)


def unanswered_datagrams(client):
    for _ in client.things():
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            sender.sendto(b"question", (client.server.host, client.port))


def wait_for_timers(server):
    """Wait until the idle timeout has closed the socket of each UDP session, and the access log's batch is due.

    A fast machine needs less time for a round than a batch waits, so the log's entries would count as leftovers.
    """
    until(lambda: not any(each.raddr for each in psutil.Process(server.pid).net_connections("udp")))
    time.sleep(BATCH_SECONDS)


def cached_responses(client):
    with client.connected() as connection:
        for number in client.things():
            connection.sendall(f"GET /cached/{number} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            read_until(connection, b"done")
            purged = web.call(client.server._port("admin"), "POST", f"/api/cache/purge?url=/cached/{number}")
            assert purged["purged"] == 1


def pools(client):
    server = client.server
    text = server.text
    for number in client.things():
        server.text = f"{text}pools.p{number}.backends = [{server._port('no backend')}]\n"
        server._arguments()  # this writes the file
        web.call(server._port("admin"), "POST", "/api/reload")
    server.text = text


PROXIED = Port(
    half_a_body("POST", "/"),
    leaves_during_reply(http("GET", "/large")),
    leaves_after_sending(http("GET", "/")),
    is_refused(http("POST", "/", FILLING, fields="Content-Length: 1\r\n"), b"HTTP/1.1 400"),
)
PORTS = {
    **dict.fromkeys(("clients", "tls"), PROXIED),
    "tcp": replace(PROXIED, refused=Exempt("it passes bytes on, and knows no requests")),
    "http2": Port(half_an_upload, half_a_download, cancelled_streams, refused_streams),
    "udp": Port(
        Exempt("a datagram arrives whole"),
        Exempt("a datagram leaves whole"),
        unanswered_datagrams,
        Exempt("no datagram is large"),
    ),
    "admin": admin_port(),
}
OTHERS = {"cached responses": cached_responses, "pools": pools}
SETUPS = {"lb": Setup(balancer, PORTS, OTHERS, before_count=wait_for_timers)}

PLANTED_BUGS = [
    (
        "lb",
        "clients, request",
        "objects stay",
        Change(OpenConnections.forget, "self._open.pop(connection, None)", "pass"),
    )
]
