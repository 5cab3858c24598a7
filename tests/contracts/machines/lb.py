"""The load balancer on other machines."""

from tests.contracts.cases import Exempt
from tests.released.stores import TIMEOUT_S, http_client


def use(server):
    """The only backend is down, so the balancer answers by itself.  The code depends on whether it knows that yet."""
    with http_client(server.port, "/", timeout=TIMEOUT_S, trust_env=False) as client:
        assert client.get("").status_code in (502, 503)


LOG_FILE = Exempt("it logs only to the standard output; its access log has its own writer and tests")
FOLDER = Exempt("it syncs no folder")
DESCRIPTORS = Exempt("it has no data files, and derives its default limit of connections from its limit of open files")
IDLE_SOCKETS = Exempt("it keeps no data, and limits its connections")
