"""The settings of kvstore: its options, and Riak's properties of buckets."""

from kvstore.cluster.buckets import COUNTS, SWITCHES
from tests.contracts import web
from tests.contracts.settings.tables import Changed, Code, by_key

SOURCE = Code(
    ("kvstore",),
    passive=("kvstore/stats.py", "kvstore/api/buckets.py", "kvstore/options.py"),
    elsewhere={"allow-mult": "kvstore/cluster/view.py"},
)
TABLES, HARMLESS, VALUES = {}, {}, {}

OF_RIAK = {"backend": "leveldb", "small_vclock": 10, "dvv_enabled": False, "repl": "realtime"}
PROPERTIES = {"n_val": 2, **dict.fromkeys(COUNTS, "all"), **{name: not on for name, on in SWITCHES.items()}, **OF_RIAK}
PATH = "/buckets/orders/props"

RUNNING = {
    "bucket properties": Changed(
        {name: [by_key(name)] for name in PROPERTIES},
        lambda server: web.call(server.port, "PUT", PATH, {"props": PROPERTIES}),
        lambda server: web.call(server.port, "GET", PATH),
    )
}
