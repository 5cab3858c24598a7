"""kvstore on other machines."""

from tests.contracts.cases import Exempt
from tests.released.stores import TIMEOUT_S, http_client


def use(server):
    with http_client(server.port, "/buckets/b/keys/", timeout=TIMEOUT_S, trust_env=False) as client:
        client.put("key", content="value", headers={"Content-Type": "text/plain"}).raise_for_status()
        assert client.get("key").text == "value"


LOG_FILE = Exempt("it logs only to the standard output")
FOLDER = use
DESCRIPTORS = Exempt("a waiting request holds only its socket, and the active data file stays open")
