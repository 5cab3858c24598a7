"""How a broker reads the metadata log of the active controller.  This API exists only in minikafka.

Kafka's brokers use Fetch and FetchSnapshot, because Kafka's quorum also replicates by Fetch.  Ours replicates by Raft's
own messages, and gives brokers only committed entries.  So a broker needs only one request: for the entries after the
offset that it has applied.
"""

from minikafka.wire.types import Bytes, Int16, Int32, Int64, String, Struct, message


@message(api_key=30000, versions="0", flexible="0+")
class MetadataFetchRequest(Struct):
    """Ask for the entries after `offset`, the last one applied (-1 for none).  `broker_epoch` is -1 until registered."""

    broker_id: Int32
    broker_epoch: Int64 = -1
    offset: Int64 = -1
    epoch: Int32
    max_wait_ms: Int32
    max_bytes: Int32


@message(api_key=30000, versions="0", flexible="0+")
class MetadataFetchResponse(Struct):
    """Entries after the offset asked for; or, when the log begins later, a snapshot of everything up to `snapshot_offset`."""

    error_code: Int16
    cluster_id: String
    end_offset: Int64 = -1
    snapshot: Bytes | None
    snapshot_offset: Int64 = -1
    snapshot_epoch: Int32
    entries: list[Entry]

    class Entry(Struct):
        """What one decision of the controller wrote: metadata records, back to back."""

        offset: Int64
        epoch: Int32
        records: Bytes
