"""For each mechanism on the README's front page: the tests and the command to run after an edit.

The tests show which rule has changed, and the command shows whether a guarantee breaks.  It is a chaos test if that
catches a classic mistake, and else a simulation.  A mechanism that no fault concerns has only its tests.
docs/server-chaos.md shows this table, and `make test-thorough` plants each bug under its command.
"""

import shlex
from pathlib import Path
from typing import NamedTuple

from tooling.plurals import listed
from tooling.terminal import mini

_ROOT = Path(__file__).resolve().parents[1]


class Row(NamedTuple):
    """One mechanism.  `bug` is a planted bug of the server that `command` names; a test file has none."""

    mechanism: str
    command: str
    bug: str = ""

    @property
    def subject(self) -> str:
        """The name behind `mini chaos` or `mini simulate`.  It is empty for a test file."""
        program, *words = self.command.split()
        return words[1] if program == "mini" else ""

    @property
    def _test_files(self) -> list[str]:
        """The files that test the rules of this mechanism, relative to the project's folder."""
        return [f"tests/{file}" for file in _TEST_FILES[self.mechanism]]


ROWS = {
    "redis": (
        Row("RESP", "pytest tests/miniredis/wire/test_requests.py"),
        Row("expiry", "mini chaos redis", "expires-early"),
        Row("pub/sub", "pytest tests/miniredis/commands/test_pubsub.py"),
        Row("append-only file", "mini simulate redis --seeds 60", "new-file-without-select"),
        Row("snapshots", "mini chaos redis", "deadline-not-saved"),
        Row("replication", "mini chaos redis-ha", "wait-counts-sent"),
        Row("Sentinel", "mini chaos redis-ha", "lowest-offset-wins"),
        Row("Cluster", "mini simulate redis-cluster --seeds 20", "asking-not-required"),
    ),
    "kafka": (
        Row("partitions and offsets", "mini chaos kafka", "batch-acknowledged-at-its-end"),
        Row("consumer groups", "mini chaos kafka", "session-never-expires"),
        Row("followers and in-sync replicas (ISR)", "mini chaos kafka", "ack-before-replication"),
        Row("leader election", "mini chaos kafka", "unclean-election"),
        Row("compaction", "mini simulate kafka --transactions --seeds 5", "tombstone-removed-early"),
    ),
    "rabbit": (
        Row("direct and fanout exchanges", "mini chaos rabbit", "fanout-to-one-queue"),
        Row("topic routing", "mini chaos rabbit", "star-matches-many-words"),
        Row("acknowledgements", "mini chaos rabbit", "redelivered-not-set"),
        Row("dead letters", "mini chaos rabbit", "dead-letter-keeps-ttl"),
        Row("quorum queues", "mini chaos rabbit-cluster", "confirm-before-commit"),
    ),
    "kv": (
        Row("consistent hashing", "mini chaos kv", "virtual-nodes-as-replicas"),
        Row("quorums", "mini simulate kv --seeds 30", "no-fallback"),
        Row("vector clocks", "mini chaos kv", "merge-keeps-last-write"),
        Row("gossip", "mini simulate kv --seeds 30", "death-not-refuted"),
        Row("hinted handoff", "mini simulate kv --seeds 30", "hint-dropped-early"),
        Row("Merkle trees", "mini simulate kv --seeds 30", "tree-keeps-old-digest"),
    ),
    "lb": (
        Row("layer 4", "mini simulate lb --seeds 70", "half-close-ends-tunnel"),
        Row("layer 7", "mini simulate lb --seeds 70", "abort-not-passed-on"),
        Row("round robin", "mini simulate lb --seeds 70", "turn-not-passed"),
        Row("least connections", "mini simulate lb --seeds 70", "finished-requests-count"),
        Row("IP hash", "mini simulate lb --seeds 70", "hash-over-healthy"),
        Row("health checks", "mini simulate lb --seeds 70", "down-too-late"),
        Row("cache", "mini simulate cache --seeds 20", "nobody-waits"),
    ),
    "ratelimit": (
        Row("token bucket", "mini simulate ratelimit --seeds 60", "token-not-taken"),
        Row("fixed window", "mini simulate ratelimit --seeds 60", "window-not-counting"),
        Row("sliding window", "mini simulate ratelimit --seeds 60", "log-expires-early"),
        Row("shared limits", "mini chaos ratelimit", "key-expires-early"),
        Row("idempotency keys", "mini simulate idempotency --seeds 10", "response-not-stored"),
    ),
}
"""The rows of each server."""

_TEST_FILES = {
    "RESP": ["miniredis/wire/test_requests.py"],
    "expiry": ["miniredis/keyspace/test_expiry.py"],
    "pub/sub": ["miniredis/commands/test_pubsub.py"],
    "append-only file": ["miniredis/persistence/test_aof.py"],
    "snapshots": ["miniredis/persistence/test_snapshotter.py", "miniredis/rdb/test_snapshots.py"],
    "replication": [
        "miniredis/replication/test_master.py",
        "miniredis/replication/test_resyncs.py",
        "miniredis/replication/test_masters_timers.py",
        "miniredis/replication/test_counting_replicas.py",
        "miniredis/replication/test_shutdown.py",
    ],
    "Sentinel": ["miniredis/sentinel/test_rules.py", "miniredis/sentinel/test_failover.py"],
    "Cluster": ["miniredis/cluster/test_routing.py"],
    "partitions and offsets": ["minikafka/log/test_partition_log.py", "minikafka/log/test_timestamp_check.py"],
    "consumer groups": ["minikafka/groups/test_membership.py", "minikafka/groups/test_joining.py"],
    "followers and in-sync replicas (ISR)": ["minikafka/replication/test_rules.py"],
    "leader election": ["minikafka/controller/test_elections.py"],
    "compaction": ["minikafka/compaction/test_cleaning.py", "minikafka/compaction/test_empty_batches.py"],
    "direct and fanout exchanges": ["minirabbit/routing/test_routes.py"],
    "topic routing": ["minirabbit/routing/test_topic_tree.py"],
    "acknowledgements": [
        "minirabbit/queues/test_queue.py",
        "minirabbit/queues/test_consumers.py",
        "minirabbit/queues/test_limits.py",
        "minirabbit/queues/test_ready_messages.py",
        "minirabbit/queues/test_mass_dropping.py",
        "minirabbit/queues/test_sparing.py",
        "minirabbit/queues/test_large_headers.py",
        "minirabbit/queues/test_held_letters.py",
    ],
    "dead letters": ["minirabbit/queues/test_dead_letters.py"],
    "quorum queues": [
        "minirabbit/cluster/test_replica.py",
        "minirabbit/cluster/test_log_format.py",
        "minirabbit/cluster/test_hosts.py",
        "raft/test_paper.py",
    ],
    "consistent hashing": ["hashring/test_ring.py"],
    "quorums": ["kvstore/test_quorums.py", "kvstore/test_cluster.py"],
    "vector clocks": ["kvstore/test_versions.py"],
    "gossip": ["kvstore/test_gossip.py", "kvstore/test_cluster.py"],
    "hinted handoff": ["kvstore/guards/test_hints.py"],
    "Merkle trees": ["kvstore/test_merkle.py", "kvstore/test_cluster.py"],
    "layer 4": [
        "lb/test_transport.py",
        "lb/test_rules_of_routes.py",
        "lb/test_slow_and_gone.py",
        "lb/test_busy_backends.py",
        "lb/test_dialling.py",
    ],
    "layer 7": [
        "lb/test_http.py",
        "lb/test_rules_of_routes.py",
        "lb/test_choosing.py",
        "lb/test_isolation.py",
        "lb/test_limits_and_keys.py",
        "lb/http2/test_backend_sessions.py",
    ],
    "round robin": ["lb/test_choosing.py"],
    "least connections": ["lb/test_choosing.py"],
    "IP hash": ["lb/test_choosing.py"],
    "health checks": ["lb/test_resilience.py"],
    "cache": ["lb/cache/test_rfc9111.py", "lb/cache/test_fetches.py", "lb/cache/test_in_the_balancer.py"],
    "token bucket": ["ratelimit/test_algorithms.py"],
    "fixed window": ["ratelimit/test_algorithms.py"],
    "sliding window": ["ratelimit/test_algorithms.py"],
    "shared limits": ["ratelimit/stores/test_redis.py"],
    "idempotency keys": ["ratelimit/idempotency/test_handler.py", "ratelimit/idempotency/test_record.py"],
}
"""The files under tests/ for each mechanism.  `make test ONLY=redis-mechanisms` runs those of one server."""


def rows_beside(verb: str, subject: str) -> list[Row]:
    """Return the rows of the server that `mini VERB SUBJECT` tests, but only those with another command of mini."""
    for rows in ROWS.values():
        if any(row.subject == subject for row in rows):
            return [row for row in rows if row.subject and row.command.split()[1:3] != [verb, subject]]
    return []


def untested_by(verb: str, subject: str) -> list[str]:
    """Return the lines with which a pass of `mini VERB SUBJECT` names the other commands for its server."""
    mechanisms_of: dict[str, list[str]] = {}
    for row in rows_beside(verb, subject):
        mechanisms_of.setdefault(row.command, []).append(row.mechanism)
    lines = []
    for command, mechanisms in mechanisms_of.items():
        if command.startswith(f"mini simulate {subject} "):
            mechanisms.append("more faults")
        lines.append(f"  {listed(mechanisms)}: `{mini()}{command.removeprefix('mini')}`")
    return ["Not tested here, or only in part:", *lines] if lines else []


def hint_at_tests(subject: str) -> list[str]:
    """Return the lines with which a pass of `subject` names the command that tests its server's mechanisms.

    The command is `make`, because that also installs pytest.  An installed mini has no tests, and gets no lines.
    """
    servers = [server for server, rows in ROWS.items() if any(row.subject == subject for row in rows)]
    if not servers or not (_ROOT / "tests").is_dir():
        return []
    make = "make" if _ROOT.samefile(".") else f"make -C {shlex.quote(str(_ROOT))}"
    return [
        "An edit can break a rule and still keep the guarantees. To test the rules:",
        f"  `{make} test ONLY={servers[0]}-mechanisms`",
    ]
