"""The doors of minikafka: its ports, and the passwords that clients may store as dynamic settings."""

import struct

from tests.contracts.cases import Exempt
from tests.contracts.doors.forms import CANARY, Secrets
from tests.contracts.settings.kafka import alter

API_VERSIONS = struct.pack("!ihh4sh", 10, 18, 0, b"mark", -1)
"""A request whose response has its correlation id."""
SMUGGLED = {"clients": (API_VERSIONS, b"mark")}
UNGUARDED = {}
RIGHTS = Exempt("it has no logins and no ACLs, and a setting that asks for them is refused")


def every_port(server, folder):
    return {"admin-port": server._port("admin")}


def store_a_password(server):
    alter(server, "broker", "1", {"listener.name.plaintext.ssl.keystore.password": CANARY})
    return ()


SECRETS = Secrets(write=store_a_password, files=1)
