"""kvstore on other machines."""

from tests.contracts.cases import Exempt
from tests.released.stores import TIMEOUT_S, http_client


def use(server):
    with http_client(server.port, "/buckets/b/keys/", timeout=TIMEOUT_S, trust_env=False) as client:
        client.put("key", content="value", headers={"Content-Type": "text/plain"}).raise_for_status()
        assert client.get("key").text == "value"


def fill_several_files(server, flood):
    with http_client(server.port, "/buckets/b/keys/", timeout=TIMEOUT_S, trust_env=False) as client:
        client.get("key")  # this opens the connection
        flood()
        for number in range(40):
            client.put(
                f"key-{number}", content=bytes(1_000_000), headers={"Content-Type": "text/plain"}
            ).raise_for_status()


LOG_FILE = Exempt("it logs only to the standard output")
FOLDER = use
DESCRIPTORS = Exempt("a waiting request holds only its socket, and the active data file stays open")
IDLE_SOCKETS = fill_several_files
