"""The table of APIs: the key, messages, versions, listeners and permission of each.

    key   name          offered   served   listener
    0     Produce       0-13      3-13     broker         "offered" is what ApiVersions lists

Offered and served differ on purpose.  Like Kafka 4, we list Produce 0-2 but refuse them, because librdkafka before
2.11.1 assumes that a broker without Produce 0 cannot compress (KAFKA-18659).  Fetch 17 is for our own followers.
Fetch 18 is for Kafka's ReplicaVerificationTool, which sends it without asking for our versions.

An API that is served but not offered is used only between our own nodes.  An API that is neither has no handler.  `mini
kafka show` still prints its codec, and the tests compare its declaration with Kafka's.

`forwarded` means that a broker passes the request to the active controller, and the response back.  `operation` and
`resource` name the permission that Kafka requires.  They are None if it needs none, or if it depends on the request.
minikafka has no authorizer and does not check them.

Source: Kafka's message definitions ("listeners"), ApiKeys (forwardable), "Authorization and ACLs" in Kafka's manual.
"""

from dataclasses import dataclass
from types import ModuleType

from minikafka.wire.messages import (
    cluster,
    configs,
    controller,
    fetch,
    groups,
    metadata,
    metadata_log,
    offsets,
    produce,
    quotas,
    security,
    topics,
    transactions,
)
from minikafka.wire.types import NEVER, Struct, Versions


@dataclass(frozen=True, slots=True)
class Api:
    """One API: a row of the table."""

    key: int
    name: str
    request: type[Struct]
    response: type[Struct]
    offered: Versions
    """The versions that ApiVersions lists to clients; NEVER if the API is not for clients."""
    served: Versions
    """The versions that are decoded and answered.  Any other version closes the connection."""
    listeners: frozenset[str]
    forwarded: bool
    operation: str | None
    resource: str | None
    first_flexible: int
    """The first version whose headers and body use the compact layout, or NO_FLEXIBLE if none does."""

    @property
    def newest(self) -> int:
        """The version in which our own nodes ask each other."""
        assert self.served.last is not None
        return BETWEEN_NODES.get(self.name, self.served.last)

    def response_header_version(self, version: int) -> int:
        """Return the version of the response header: 1 ends in tagged fields, 0 does not.

        ApiVersions always uses 0, because the client does not know our versions yet.
        """
        return 1 if version >= self.first_flexible and self.key != API_VERSIONS else 0


BETWEEN_NODES = {"Fetch": 17}
"""The versions that our nodes keep using although a newer one is served.  In a rolling upgrade, the peer may be older."""

API_VERSIONS = 18
NO_FLEXIBLE = 2**15

BROKER = "broker"
CONTROLLER = "controller"
BOTH = "both"


def _api(
    family: ModuleType,
    name: str,
    offered: str,
    listener: str,
    operation: str | None = None,
    resource: str | None = None,
    *,
    served: str | None = None,
    forwarded: bool = False,
) -> Api:
    request: type[Struct] = getattr(family, f"{name}Request")
    response: type[Struct] = getattr(family, f"{name}Response")
    listed = Versions.parse(offered)
    flexible = request.__flexible__
    return Api(
        key=request.__api_key__,
        name=name,
        request=request,
        response=response,
        offered=listed,
        served=Versions.parse(served) if served else listed,
        listeners=frozenset([BROKER, CONTROLLER] if listener == BOTH else [listener]),
        forwarded=forwarded,
        operation=operation,
        resource=resource,
        first_flexible=NO_FLEXIBLE if flexible == NEVER else flexible.first,
    )


# fmt: off
_ROWS = (
    #    family, name                                 offered  listener, permission
    _api(produce, "Produce",                          "0-13",  BROKER, "WRITE", "TOPIC", served="3-13"),
    _api(fetch, "Fetch",                              "4-16",  BOTH, "READ", "TOPIC", served="4-18"),
    _api(fetch, "ListOffsets",                        "1-10",  BROKER, "DESCRIBE", "TOPIC"),
    _api(metadata, "Metadata",                        "0-12",  BROKER, "DESCRIBE", "TOPIC", served="0-13"),
    _api(offsets, "OffsetCommit",                     "2-9",   BROKER, "READ", "GROUP"),
    _api(offsets, "OffsetFetch",                      "1-9",   BROKER, "DESCRIBE", "GROUP"),
    _api(groups, "FindCoordinator",                   "0-5",   BROKER, "DESCRIBE", None),
    _api(groups, "JoinGroup",                         "0-9",   BROKER, "READ", "GROUP"),
    _api(groups, "Heartbeat",                         "0-4",   BROKER, "READ", "GROUP"),
    _api(groups, "LeaveGroup",                        "0-5",   BROKER, "READ", "GROUP"),
    _api(groups, "SyncGroup",                         "0-5",   BROKER, "READ", "GROUP"),
    _api(groups, "DescribeGroups",                    "0-6",   BROKER, "DESCRIBE", "GROUP"),
    _api(groups, "ListGroups",                        "0-5",   BROKER, "DESCRIBE", "CLUSTER"),
    _api(security, "SaslHandshake",                   "0-1",   BOTH),
    _api(cluster, "ApiVersions",                      "0-4",   BOTH),
    _api(topics, "CreateTopics",                      "2-7",   BOTH, "CREATE", "TOPIC", forwarded=True),
    _api(topics, "DeleteTopics",                      "1-6",   BOTH, "DELETE", "TOPIC", forwarded=True),
    _api(topics, "DeleteRecords",                     "0-2",   BROKER, "DELETE", "TOPIC"),
    _api(transactions, "InitProducerId",              "0-5",   BROKER, "IDEMPOTENT_WRITE", "CLUSTER"),
    _api(fetch, "OffsetForLeaderEpoch",               "2-4",   BROKER, "DESCRIBE", "TOPIC"),
    _api(transactions, "AddPartitionsToTxn",          "0-5",   BROKER, "WRITE", "TRANSACTIONAL_ID"),
    _api(transactions, "AddOffsetsToTxn",             "0-4",   BROKER, "WRITE", "TRANSACTIONAL_ID"),
    _api(transactions, "EndTxn",                      "0-5",   BROKER, "WRITE", "TRANSACTIONAL_ID"),
    _api(transactions, "WriteTxnMarkers",             "1",     BROKER, "CLUSTER_ACTION", "CLUSTER"),
    _api(transactions, "TxnOffsetCommit",             "0-5",   BROKER, "WRITE", "TRANSACTIONAL_ID"),
    _api(security, "DescribeAcls",                    "1-3",   BOTH, "DESCRIBE", "CLUSTER"),
    _api(security, "CreateAcls",                      "1-3",   BOTH, "ALTER", "CLUSTER", forwarded=True),
    _api(security, "DeleteAcls",                      "1-3",   BOTH, "ALTER", "CLUSTER", forwarded=True),
    _api(configs, "DescribeConfigs",                  "1-4",   BOTH, "DESCRIBE_CONFIGS", None),
    _api(configs, "AlterConfigs",                     "0-2",   BOTH, "ALTER_CONFIGS", None, forwarded=True),
    _api(cluster, "DescribeLogDirs",                  "1-4",   BROKER, "DESCRIBE", "CLUSTER"),
    _api(security, "SaslAuthenticate",                "0-2",   BOTH),
    _api(topics, "CreatePartitions",                  "0-3",   BOTH, "ALTER", "TOPIC", forwarded=True),
    _api(groups, "DeleteGroups",                      "0-2",   BROKER, "DELETE", "GROUP"),
    _api(topics, "ElectLeaders",                      "0-2",   BOTH, "ALTER", "CLUSTER", forwarded=True),
    _api(configs, "IncrementalAlterConfigs",          "0-1",   BOTH, "ALTER_CONFIGS", None, forwarded=True),
    _api(topics, "AlterPartitionReassignments",       "0-1",   BOTH, "ALTER", "CLUSTER", forwarded=True),
    _api(topics, "ListPartitionReassignments",        "0",     BOTH, "DESCRIBE", "CLUSTER", forwarded=True),
    _api(offsets, "OffsetDelete",                     "0",     BROKER, "DELETE", "GROUP"),
    _api(quotas, "DescribeClientQuotas",              "0-1",   BROKER, "DESCRIBE_CONFIGS", "CLUSTER"),
    _api(security, "DescribeUserScramCredentials",    "0",     BOTH, "DESCRIBE", "CLUSTER"),
    _api(security, "AlterUserScramCredentials",       "0",     BOTH, "ALTER", "CLUSTER", forwarded=True),
    _api(cluster, "DescribeQuorum",                   "0-2",   BOTH, "DESCRIBE", "CLUSTER", forwarded=True),
    _api(controller, "AlterPartition",                "none",  CONTROLLER, "CLUSTER_ACTION", "CLUSTER", served="2-3"),
    _api(cluster, "UpdateFeatures",                   "0-2",   BOTH, "ALTER", "CLUSTER", forwarded=True),
    _api(metadata_log, "MetadataFetch",               "none",  CONTROLLER, "CLUSTER_ACTION", "CLUSTER", served="0"),
    _api(controller, "Envelope",                      "none",  CONTROLLER, "CLUSTER_ACTION", "CLUSTER", served="0"),
    _api(metadata, "DescribeCluster",                 "0-2",   BOTH),
    _api(transactions, "DescribeProducers",           "0",     BROKER, "READ", "TOPIC"),
    _api(controller, "BrokerRegistration",            "none",  CONTROLLER, "CLUSTER_ACTION", "CLUSTER", served="0-4"),
    _api(controller, "BrokerHeartbeat",               "none",  CONTROLLER, "CLUSTER_ACTION", "CLUSTER", served="0-1"),
    _api(cluster, "UnregisterBroker",                 "0",     BOTH, "ALTER", "CLUSTER", forwarded=True),
    _api(transactions, "DescribeTransactions",        "0",     BROKER, "DESCRIBE", "TRANSACTIONAL_ID"),
    _api(transactions, "ListTransactions",            "0-2",   BROKER, "DESCRIBE", "TRANSACTIONAL_ID"),
    _api(controller, "AllocateProducerIds",           "none",  CONTROLLER, "CLUSTER_ACTION", "CLUSTER", served="0"),
    _api(groups, "ConsumerGroupHeartbeat",            "0-1",   BROKER, "READ", "GROUP"),
    _api(groups, "ConsumerGroupDescribe",             "0-1",   BROKER, "DESCRIBE", "GROUP"),
    _api(controller, "ControllerRegistration",        "none",  CONTROLLER, "CLUSTER_ACTION", "CLUSTER"),
    _api(controller, "AssignReplicasToDirs",          "none",  CONTROLLER, "CLUSTER_ACTION", "CLUSTER", served="0"),
    _api(configs, "ListConfigResources",              "0-1",   BROKER, "DESCRIBE_CONFIGS", "CLUSTER"),
    _api(metadata, "DescribeTopicPartitions",         "0",     BROKER, "DESCRIBE", "TOPIC"),
)
# fmt: on

APIS: dict[int, Api] = {row.key: row for row in _ROWS}
"""The APIs by key, in the order of the table."""

BY_NAME: dict[str, Api] = {row.name: row for row in _ROWS}
