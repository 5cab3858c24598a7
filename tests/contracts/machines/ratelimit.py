"""The rate limiter on other machines."""

from tests.contracts.cases import Exempt
from tests.released.stores import TIMEOUT_S, http_client


def use(server):
    with http_client(server.port, "/", timeout=TIMEOUT_S, trust_env=False) as client:
        assert client.get("auth").status_code == 200


LOG_FILE = Exempt("it logs only to the standard output")
FOLDER = Exempt("it syncs no folder")
DESCRIPTORS = Exempt("it has no data files")
IDLE_SOCKETS = Exempt("it keeps no data in files")
