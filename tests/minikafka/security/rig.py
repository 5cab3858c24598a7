"""Users, frames of a login, and the settings of listeners with TLS and SASL."""

import asyncio
from base64 import b64decode
from pathlib import Path

import pytest

from mini_infra.testing.kafka_security import Security as SecuritySetup
from minikafka.controller.image import MetadataImage
from minikafka.handlers.cluster import versions_response
from minikafka.main import known
from minikafka.security.login import Refused, ServerLogin
from minikafka.security.protection import MECHANISMS, Protection, Security, client_dialler
from minikafka.security.scram import SCRAMS
from minikafka.settings.addresses import listeners_of
from minikafka.settings.options import OPTIONS
from minikafka.wire.frame import request_frame
from minikafka.wire.messages.security import SaslAuthenticateRequest, SaslHandshakeRequest
from serving.config import Given
from tests.minikafka.security.clients import client_login

SHA_256 = SCRAMS["SCRAM-SHA-256"]
USER, PASSWORD = "a,=ö", "pä ss,="
IMAGE = MetadataImage()
CLIENT_NONCE, SERVER_NONCE = b"rOprNGfwEbeRWgbNEkqO", b"%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
EXAMPLE = [
    b"n,,n=user,r=" + CLIENT_NONCE,
    b"r=" + CLIENT_NONCE + SERVER_NONCE + b",s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096",
    b"c=biws,r=" + CLIENT_NONCE + SERVER_NONCE + b",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
    b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
]
"""The example of RFC 7677 §3, for the password "pencil"."""
CREDENTIAL = SHA_256.credential_for("user", "pencil", b64decode("W22ZaJ0SNY7soEsUEjb6gQ=="))
RIGHT = f"\0{USER}\0{PASSWORD}".encode()
OLDER_SUITE = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"
LOGIN = client_login("PLAIN", USER, PASSWORD).first + request_frame(
    SaslAuthenticateRequest(auth_bytes=f"\0{USER}\0{PASSWORD}".encode()), 1, 1
)


def server_login():
    sides = Protection(mechanisms=MECHANISMS, passwords={USER: PASSWORD}).sides(lambda: IMAGE)
    return ServerLogin(sides, lambda request, version: versions_response(IMAGE, request, version))


def handshake(mechanism="PLAIN", version=1):
    return request_frame(SaslHandshakeRequest(mechanism=mechanism), version, 7)


def token(data=RIGHT, version=1):
    return request_frame(SaslAuthenticateRequest(auth_bytes=data), version, 7)


def bare(data):
    return len(data).to_bytes(4, "big") + data


def refused(*frames):
    """Send the frames to a new login, and return how it refuses the last one."""
    server = server_login()
    for frame in frames[:-1]:
        server.step(frame)
    with pytest.raises(Refused) as refusal:
        server.step(frames[-1])
    assert not server.done
    return refusal.value


def settings_of(changes, protocol="SASL_SSL", more=()):
    """Return the settings of a node whose listeners have `protocol`.  A change to None leaves a setting out."""
    listeners = {"listeners": f"{protocol}://127.0.0.1:1,CONTROLLER://127.0.0.1:2"}
    properties = listeners | SecuritySetup(protocol, "PLAIN").of_node() | changes
    return OPTIONS.load(
        known(Given(name, [text], "a file") for name, text in properties.items() if text is not None), more
    )


def security(changes, protocol="SASL_SSL", more=()):
    settings = settings_of(changes, protocol, more)
    return Security(settings, listeners_of(settings))


def client(changes):
    properties = SecuritySetup("SSL", "PLAIN").of_java() | changes
    return client_dialler(Given(name, [text], "") for name, text in properties.items()).tls


def accepting(changes, protocol="SSL"):
    return security(changes, protocol).protections[protocol].tls


def on_one_line(name):
    return " ".join(Path(name).read_text().split())


class Echo(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.transport.write(data)


async def is_closed_in_silence(reader):
    try:
        return await reader.read() == b""
    except ConnectionResetError:
        return True
