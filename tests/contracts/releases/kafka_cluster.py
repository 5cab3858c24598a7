"""Three Kafka nodes of different sources, and how to tell which kinds have passed between them."""

from itertools import permutations

from chaos.kafka.real_cluster import NODES, RealCluster
from minikafka.controller.quorum import EPOCH_BYTES
from minikafka.network.controller_channel import unwrap
from minikafka.network.controller_port import HELLO_BEGINS
from minikafka.records.batch import read_records, walk
from minikafka.records.coordinator import decode_key
from minikafka.records.metadata_entries import decode_records
from minikafka.transactions.state import transaction_from
from minikafka.wire.apis import APIS
from minikafka.wire.compile import decode
from minikafka.wire.frame import request_header
from raft import frames
from raft.messages import AppendEntries, EntryKind
from raft.transport import CLUSTER_ID
from tests.contracts.releases.nodes import Tap

TIMEOUT_S = 60.0
OFFSETS, TRANSACTIONS = "__consumer_offsets", "__transaction_state"


class MixedCluster(RealCluster):
    """Three nodes, each of which runs the source that `sources` had for it when it was replaced."""

    def __init__(self, sources, *arguments):
        super().__init__(*arguments)
        self.sources = dict(zip(NODES, sources, strict=True))

    def child(self, node):
        usual = super().child(node)
        return self.sources[node].child(usual.name, usual.command, usual.log)

    async def end(self, node):
        self.terminate(node)
        assert await self.until(lambda: not self.running(node), TIMEOUT_S)

    async def replace(self, node, source):
        await self.end(node)
        self.sources[node] = source
        self.children[node] = self.child(node)
        self.start(node)


class TappedCluster(MixedCluster):
    """`seen` has for each source the kinds that its nodes have sent to nodes of the other one."""

    async def _start_relays(self):
        self.seen = {source: set() for source in self.sources.values()}
        for dialler, target in permutations(NODES, 2):
            ports = self.ports[target], self._controller_ports[target]
            self.links[dialler, target] = [await self._stack.enter_async_context(Tap(port)) for port in ports]

    def _properties(self, node):
        """Give each node two log directories, so that it tells the controller where its replicas are."""
        return super()._properties(node) | {"log.dirs": f"{self.data(node)}/a,{self.data(node)}/b"}

    def logs(self, topic, partition, nodes=NODES):
        segments = {node: sorted(self.data(node).glob(f"*/{topic}-{partition}/*.log")) for node in nodes}
        return {node: b"".join(path.read_bytes() for path in paths) for node, paths in segments.items()}

    async def replace(self, node, source):
        await self.end(node)
        self.read_taps(node)
        await super().replace(node, source)

    def read_taps(self, node):
        """Note the kinds on the links of a node, and forget their bytes."""
        for (dialler, target), taps in self.links.items():
            for tap in taps if node in (dialler, target) else ():
                streams, tap.streams = tap.streams, []
                if self.sources[dialler] is not self.sources[target]:
                    self.seen[self.sources[dialler]].update(*map(kinds_in, streams))


def kinds_in(stream):
    """Yield the kinds in the bytes of one connection, which has either Kafka's requests or Raft's messages."""
    position, is_raft = 0, stream[4:6] == HELLO_BEGINS
    while (end := position + 4 + int.from_bytes(stream[position : position + 4])) <= len(stream):
        frame, position = bytes(stream[position:end]), end
        if not is_raft:
            header = request_header(frame)
            api = APIS[header.api_key]
            yield f"request {api.name}"
            if api.name == "Envelope":
                inner = unwrap(decode(api.request, header.api_version, frame, header.position)[0])
                yield f"request {APIS[inner.__api_key__].name}"
        elif frame[4:] and not frame[4:].startswith((HELLO_BEGINS, CLUSTER_ID)):
            message = frames.decode(frame[4:])[1]
            for entry in message.entries if isinstance(message, AppendEntries) else ():
                records = decode_records(entry.data[EPOCH_BYTES:]) if entry.kind is EntryKind.COMMAND else ()
                yield from (f"metadata {type(record).__name__}" for record in records)


def kinds_in_internal_topics(cluster, starts):
    """Yield the kinds of the records from the byte positions `starts` on, and move those to the ends."""
    for topic, start in starts.items():
        log = cluster.logs(topic, 0, [1])[1]
        starts[topic] = len(log)
        for position, batch in walk(log):
            for record in () if batch.is_control or position < start else read_records(log, position):
                if topic == OFFSETS:
                    yield f"group {type(decode_key(record.key)).__name__}"
                else:
                    yield f"transaction {transaction_from(record.value).state.name}"
