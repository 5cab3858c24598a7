"""A blocking client for tests of logins, and the same login without sockets."""

import socket

from minikafka.security.login import ClientLogin
from minikafka.security.plain import LoginFailed, PlainClient
from minikafka.security.scram import SCRAMS, ScramClient
from minikafka.wire.apis import APIS
from minikafka.wire.frame import read_response, request_frame


def client_login(mechanism, user, password):
    scram = SCRAMS.get(mechanism)
    return ClientLogin(mechanism, ScramClient(scram, user, password, b"abc") if scram else PlainClient(user, password))


class Caller:
    """One connection to a port of the loopback, with TLS if `tls` is a context."""

    def __init__(self, port, tls=None):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=20)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_hostname="127.0.0.1")
        self._stream = self.socket.makefile("rb")

    def exchange(self, frame):
        """Send a frame, and return the next one.  Raises ConnectionError at the end of the stream."""
        self.socket.sendall(frame)
        if not (size := self._stream.read(4)):
            raise ConnectionError("closed")
        return size + self._stream.read(int.from_bytes(size, "big"))

    def ask(self, request):
        api = APIS[request.__api_key__]
        return read_response(self.exchange(request_frame(request, api.newest, 1)), api.response, api.newest)[1]

    def logs_in(self, mechanism, user, password):
        login = client_login(mechanism, user, password)
        request = login.first
        try:
            while not login.done:
                request = login.step(self.exchange(request))
        except LoginFailed:
            return False
        return True

    def close(self):
        self._stream.close()
        self.socket.close()
