"""The messages between the nodes of kvstore, and what they carry.  Fields go by position, so they are one detail."""

from kvstore import encoding, versions
from kvstore.cluster.buckets import KNOWN, Quorum
from kvstore.cluster.membership import Rumour
from kvstore.cluster.ring import Ring
from kvstore.errors import BY_NAME
from kvstore.replica import Change
from kvstore.storage import record
from kvstore.wire import peer
from kvstore.wire.conditions import Condition

VALUES = (peer.Greeting, Ring, Rumour, Quorum, Change, Condition, versions.Versions, versions.Sibling)


def kinds():
    records = {name: value for name, value in vars(record).items() if name.isupper() and type(value) is int}
    del records["HEADER_BYTES"]
    return {
        "frame": [peer.HEADER.format, f"protocol={peer.PROTOCOL}"],
        **{f"message {each.name}": [] for each in vars(peer).values() if isinstance(each, peer.Message)},
        **{f"error {name}": [] for name in sorted(BY_NAME)},
        **{f"value {each.__name__}": [",".join(each._fields)] for each in VALUES},
        "copy": [f"live={encoding.LIVE.decode()}", f"deleted={encoding.DELETED.decode()}"],
        **{f"record {name}": [f"number={number}"] for name, number in records.items()},
        "bucket properties": sorted(KNOWN),
    }
