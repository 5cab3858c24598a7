"""The built-in traces.  Each chapter has an ordinary request, and a failure.  clients.py has their clients."""

from typing import NamedTuple


class BuiltIn(NamedTuple):
    name: str
    chapter: int
    server: str
    summary: str
    introduction: str  # stands above the diagram
    toml: str = ""  # the lines of the server's table in mini.toml


DEPENDENCIES = {"redis": 'settings = { appendonly = "no" }', "demo": ""}
"""The tables of the servers behind the limiter and the balancer."""
QUEUE = "queues.jobs = {}"
QUORUM_QUEUE = 'queues.jobs = { arguments = { x-queue-type = "quorum" } }'

TRACES = (
    BuiltIn(
        "redis", 1, "redis", "a SET is on disk before its reply",
        "This Redis has appendfsync always. The SET changes the memory at once, but its reply waits until the append-only "
        "file is on the disk.",
        'settings = { appendfsync = "always" }',
    ),
    BuiltIn(
        "redis-failover", 1, "redis-ha", "an isolated master loses an acknowledged write",
        "The master is cut off from its replicas, and still acknowledges a SET. The sentinels elect a leader, which "
        "promotes a replica. The new master has never seen that write.",
    ),
    BuiltIn(
        "ratelimit", 2, "ratelimit", "a request is counted in Redis",
        "The limiter finds the rules that match the request. One Lua script then checks and counts it in Redis, so that "
        "no other limiter can come between the two.",
    ),
    BuiltIn(
        "ratelimit-outage", 2, "ratelimit", "without Redis, a page is served and a login refused",
        "Redis is dead, so each rule's on_failure decides. An ordinary request is still allowed. The rule for logins "
        "fails closed.",
    ),
    BuiltIn(
        "lb", 3, "lb", "a request is passed on to a backend",
        "The balancer finds the route, chooses a backend, and passes the request on. Compare the headers of the two "
        "requests.",
    ),
    BuiltIn(
        "lb-retry", 3, "lb", "a backend dies, and the request goes to another",
        "A backend is killed, and the health checks do not know it yet. The request that is sent there is tried again "
        "on another backend, so the client sees no error.",
    ),
    BuiltIn(
        "kv", 4, "kv", "a PUT waits for two of three replicas",
        "The client asks one of the key's three owners. That node gives the value a version, and sends it to the other "
        "two. It replies as soon as a quorum of two has it.",
    ),
    BuiltIn(
        "kv-handoff", 4, "kv", "a fallback keeps a write for a dead owner",
        "One of the key's owners dies, and gossip declares it dead. So a fallback takes its copy of a write, as a hint. "
        "When the owner is back, the fallback hands the copy over.",
    ),
    BuiltIn(
        "rabbit", 5, "rabbit", "a message is stored, confirmed and delivered",
        "A persistent message goes into a durable queue, and is confirmed after its fsync. A consumer then gets it. "
        "The broker forgets the message only when the consumer acknowledges it.",
        QUEUE,
    ),
    BuiltIn(
        "rabbit-redelivery", 5, "rabbit", "a consumer dies, and another gets its message",
        "A consumer gets a message, and dies before it acknowledges that. The broker cannot know whether the work was "
        "done. It gives the message to the other consumer, marked as redelivered.",
        QUEUE,
    ),
    BuiltIn(
        "raft", 6, "rabbit-cluster", "a publish is committed by a majority",
        "A publish to a quorum queue becomes an entry of the Raft log. Each node syncs it. The client gets its confirm "
        "when two of the three have the entry on disk.",
        QUORUM_QUEUE,
    ),
    BuiltIn(
        "raft-election", 6, "rabbit-cluster", "the leader dies, and another is elected",
        "The leader is killed. A follower asks for a pre-vote, and then for a vote. Each vote is on disk before it is "
        "sent. The new leader begins its term with an empty entry.",
        QUORUM_QUEUE,
    ),
    BuiltIn(
        "kafka", 7, "kafka", "a write with acks=all waits for both followers",
        "The followers' Fetch requests already wait at the leader, and get the new record. Their next Fetch shows that "
        "they have it. Then the high watermark moves, and the producer gets its response. Nobody calls fsync.",
    ),
    BuiltIn(
        "kafka-failover", 7, "kafka", "a partition's leader dies, and a follower takes over",
        "The partition's leader is killed. The controller fences it, and writes the new leader into the metadata log. "
        "The next write is acknowledged by the two replicas that are left.",
    ),
)  # fmt: skip


def find(name: str) -> BuiltIn | None:
    """Return the trace with this name, or else the first one of the server with this name."""
    return next((trace for trace in TRACES if name in (trace.name, trace.server)), None)
