"""The settings of the balancer: its options, and the tables of lb.toml."""

import re

from lb.config.declaring import keys_of
from lb.config.listeners import ListenerSettings
from lb.config.pools import PoolSettings
from mini_infra.testing import LoadBalancer
from tests.contracts.settings.tables import Code

SOURCE = Code(
    ("lb", "ratelimit"),
    passive=("lb/config/explaining.py", "lb/config/pitfalls.py", "lb/config/consistency.py", "lb/admin/status.py",
             "ratelimit/service/*", "ratelimit/server.py", "ratelimit/main.py"),
)  # fmt: skip
HARMLESS, VALUES, RUNNING = {}, {}, {}

HOLDERS = {
    "ListenerSettings": "lb/.*: (settings|listener|handling|route_settings)",
    "Route": "lb/.*: (route|handling|route_settings)|lb/config/listeners.py: self",
    "Edits": "lb/.*: edits|lb/config/listeners.py: self",
    "Split": "lb/.*: split",
    "Idempotency": "lb/l7/(idempotency|stores).py: settings",
    "CacheSettings": "lb/cache/caches.py: settings",
    "Certificate": "lb/config/reading.py: tls|lb/config/listeners.py: certificate",
    "FixedResponse": "lb/.*: (fixed|page)",
    "PoolSettings": "lb/(?!main|options).*: settings",
    "BackendSettings": "lb/pool.py: member",
    "Check": "lb/health/.*: check",
    "EjectionSettings": "lb/health/ejection.py: settings",
    "Breaker": "lb/pool.py: settings|lb/.*: breaker",
    "Retry": "lb/retries.py: settings|lb/.*: retry",
    "Timeouts": "lb/.*: _?timeouts",
    "Sticky": "lb/sticky.py: settings",
    "BackendTls": "lb/(machine|legs/dialling).py: tls",
    "RouteTimeouts": "lb/.*: _?timeouts",  # they replace the pool's, and are read in their place
    "ForwardProxy": "lb/forward_proxy/.*: proxy",
}
"""Where each table is read, and under which name.  Several tables have a key `time` or `status`."""


def tables_in(table):
    yield table
    for key in keys_of(table).values():
        if key.table is not None:
            yield from tables_in(key.table)


TABLES = {
    table.__name__: {name: [(name, HOLDERS[table.__name__])] for name in keys_of(table)}
    for table in (*tables_in(ListenerSettings), *tables_in(PoolSettings))
}


class FromFile(LoadBalancer):
    """A balancer on the text of an lb.toml.  Its own port replaces 8080, and ports that it has reserved the others."""

    def __init__(self, text, settings=None):
        super().__init__(settings)
        self.text = text

    def _defaults(self):
        return {"admin-port": 0}

    def _arguments(self):
        path = self.folder / "lb.toml"
        path.write_text(
            re.sub(r"\b80\d\d\b", lambda port: str(self._port(port[0].replace("8080", "clients"))), self.text)
        )
        return [str(path), *super()._arguments()]


on_example = FromFile
