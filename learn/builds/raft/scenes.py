"""Short scripts that lead to the situations that random faults seldom reach.

All peers are the learner's own nodes, since only those can answer the learner's own fields.  A scene expects nothing: the
judge checks each step.  The first line of its docstring is its name in a report.
"""

from collections.abc import Sequence

from .cluster import Cluster
from .progress import calm, heartbeats_allowed
from .protocol import Message

# ---- What scenes are made of.  Each of these loses the messages that it does not deliver.


def campaign(cluster: Cluster, candidate: int, voters: Sequence[int]) -> list[Message]:
    """Let a node time out and ask some voters.  Return their replies, which are not delivered yet."""
    cluster.in_flight.clear()
    cluster.step(candidate, "election_timeout")
    cluster.deliver(*cluster.take([candidate, *voters]))
    return cluster.take(cluster.all)


def elect(cluster: Cluster, candidate: int, voters: Sequence[int]) -> None:
    """Hold elections until a node leads.  It may lose the first, because its term is behind."""
    for _ in range(2):
        if cluster.nodes[candidate].role != "leader":
            cluster.deliver(*campaign(cluster, candidate, voters))


def replicate(cluster: Cluster, leader: int, followers: Sequence[int], up_to: int | None = None) -> None:
    """Let a leader talk to some followers until they have its log.  The entries after `up_to` never arrive."""
    state = cluster.nodes[leader]
    for _ in range(heartbeats_allowed(state)):
        is_done = all(cluster.nodes[node].log[:up_to] == state.log[:up_to] for node in followers)
        is_known = all(state.match_indexes.get(node, 0) >= len(state.log[:up_to]) for node in followers)
        cluster.step(leader, "heartbeat_timeout")
        for message in cluster.take([leader, *followers]):
            count = len(message.entries) if up_to is None else max(0, up_to - message.position.log_index)
            cluster.deliver(message.shortened(count))
        cluster.deliver(*cluster.take([leader, *followers]))
        if (is_done and is_known) or state.role != "leader":  # this last round has brought the commit index
            return


def commit(cluster: Cluster, leader: int, followers: Sequence[int], client: str = "ann") -> None:
    """Send a write to a leader, and let it reach some followers."""
    cluster.write(leader, client)
    replicate(cluster, leader, followers)


def deliver_all_again(cluster: Cluster) -> None:
    """Deliver each message that was ever sent, with the oldest last."""
    cluster.deliver(*reversed(cluster.sent))


# ---- 1. Votes


def one_candidate(cluster: Cluster) -> None:
    """A candidate asks for votes, and its requests arrive twice."""
    campaign(cluster, 0, [1, 2])
    deliver_all_again(cluster)


def two_candidates(cluster: Cluster) -> None:
    """Two candidates ask for the same vote, and one tries again."""
    campaign(cluster, 0, [2])
    campaign(cluster, 1, [0, 2])
    campaign(cluster, 1, [0, 2])
    deliver_all_again(cluster)


# ---- 2. Election


def new_leader(cluster: Cluster) -> None:
    """A leader is elected, and then replaced behind its back."""
    elect(cluster, 0, [1, 2])
    cluster.step(0, "election_timeout")
    replicate(cluster, 0, [1, 2])
    elect(cluster, 1, [2])
    replicate(cluster, 0, [2])


def late_votes(cluster: Cluster) -> None:
    """One vote arrives twice, and another arrives in the next election."""
    first, second = campaign(cluster, 0, [1, 2])
    cluster.deliver(first, first)
    cluster.deliver(*campaign(cluster, 0, [3]), second)


def losing_candidate(cluster: Cluster) -> None:
    """A candidate hears from the winner, and then from a third candidate."""
    campaign(cluster, 1, [])
    elect(cluster, 0, [3, 4])
    replicate(cluster, 0, [1], up_to=0)
    campaign(cluster, 2, [1])


# ---- 3. Replication


def late_append(cluster: Cluster) -> None:
    """Two writes are replicated, and then older messages arrive."""
    elect(cluster, 0, [1])
    commit(cluster, 0, [1])
    commit(cluster, 0, [1])
    cluster.write(1)
    deliver_all_again(cluster)


def longer_log(cluster: Cluster) -> None:
    """An isolated leader collects writes, and returns as a candidate."""
    elect(cluster, 0, [1])
    for client in "ann", "bob", "eve":
        cluster.write(0, client)
    elect(cluster, 1, [2])
    commit(cluster, 1, [2], "max")
    replicate(cluster, 0, [2])
    elect(cluster, 0, [2])
    elect(cluster, 2, [0])


# ---- 4. Commit


def bare_majority(cluster: Cluster) -> None:
    """A write reaches half of the nodes, and then a majority."""
    elect(cluster, 0, [1, 2])
    commit(cluster, 0, [1])
    calm(cluster, [0, 1, 2])


def unchecked_entries(cluster: Cluster) -> None:
    """A follower learns a commit index before its stale entries are replaced."""
    elect(cluster, 0, [1])
    cluster.write(0)
    elect(cluster, 1, [2])
    commit(cluster, 1, [2], "bob")
    for _ in range(heartbeats_allowed(cluster.nodes[1])):
        replicate(cluster, 1, [0], up_to=0)


def figure_8(cluster: Cluster) -> None:
    """An entry of an earlier term reaches a majority, and is then replaced."""
    elect(cluster, 0, [1])
    cluster.write(0)
    old_end = len(cluster.nodes[0].log)
    elect(cluster, 2, [1])
    cluster.write(2, "bob")
    replicate(cluster, 0, [1])
    elect(cluster, 0, [1])
    cluster.write(0, "eve")
    replicate(cluster, 0, [1], up_to=old_end)
    replicate(cluster, 2, [1])
    elect(cluster, 2, [1])


def late_acknowledgement(cluster: Cluster) -> None:
    """A node leads again with another log, and gets replies from its first term."""
    elect(cluster, 0, [1, 2])
    for _ in range(4):
        commit(cluster, 0, [1])
    old_replies = [message for message in cluster.sent if message.source == 1]
    elect(cluster, 2, [3, 4])
    commit(cluster, 2, [0], "bob")
    elect(cluster, 0, [3, 4])
    commit(cluster, 0, [3])
    cluster.deliver(*old_replies)
    replicate(cluster, 0, [3])


# ---- 5. Restarts


def voter_restarts(cluster: Cluster) -> None:
    """A voter restarts between two candidates of one term."""
    campaign(cluster, 0, [2])
    cluster.kill_and_restart(2)
    campaign(cluster, 1, [2])


def leader_restarts(cluster: Cluster) -> None:
    """A leader restarts, and gets its votes and replies again."""
    elect(cluster, 0, [1, 2])
    commit(cluster, 0, [1, 2])
    cluster.kill_and_restart(0)
    deliver_all_again(cluster)


def all_restart(cluster: Cluster) -> None:
    """All nodes restart after a write."""
    elect(cluster, 0, [1])
    commit(cluster, 0, [1])
    for node in cluster.all:
        cluster.kill_and_restart(node)
    calm(cluster, [2, 1])


# ---- 6. Retries and reads


def retries(cluster: Cluster) -> None:
    """A write is retried before its commit, at the next leader, and very late."""
    elect(cluster, 0, [1])
    write = cluster.write(0)
    cluster.retry(0, write)
    commit(cluster, 0, [1], "bob")
    elect(cluster, 1, [2])
    cluster.retry(1, write)
    commit(cluster, 1, [2])
    cluster.retry(1, write)


def deposed_leader(cluster: Cluster) -> None:
    """A client reads at a leader that was replaced, and old replies arrive there."""
    elect(cluster, 0, [1])
    commit(cluster, 0, [1])
    cluster.read(0)
    replicate(cluster, 0, [1])
    old_replies = [message for message in cluster.sent if message.target == 0]
    elect(cluster, 1, [2])
    commit(cluster, 1, [2], "bob")
    cluster.read(0)
    cluster.step(0, "heartbeat_timeout")
    cluster.deliver(*old_replies)


def read_at_new_leader(cluster: Cluster) -> None:
    """A client reads at a new leader, which does not know yet what is committed."""
    elect(cluster, 0, [1])
    commit(cluster, 0, [1, 2])
    cluster.write(0)
    cluster.step(0, "heartbeat_timeout")
    cluster.deliver(*cluster.take(cluster.all))
    cluster.deliver(*cluster.take(cluster.all))
    elect(cluster, 1, [2])
    cluster.read(1)
    replicate(cluster, 1, [2], up_to=len(cluster.nodes[0].log))


def read_in_minority(cluster: Cluster) -> None:
    """A client reads at a replaced leader, and one follower replies again and again."""
    elect(cluster, 0, [1, 2])
    commit(cluster, 0, [1, 2, 3, 4])
    elect(cluster, 2, [3, 4])
    commit(cluster, 2, [3, 4], "bob")
    cluster.read(0)
    for _ in range(3):
        replicate(cluster, 0, [1])


def read_in_second_term(cluster: Cluster) -> None:
    """A node leads twice, and old messages arrive before it is replaced and gets a read."""
    elect(cluster, 0, [1])
    commit(cluster, 0, [1, 2])

    # A leader may number its reads or its heartbeats.  The first term gets further than the second in both.
    for _ in range(8):
        cluster.read(0)
        replicate(cluster, 0, [1, 2])
    of_first_term = list(cluster.sent)
    elect(cluster, 1, [0])
    elect(cluster, 0, [2])
    commit(cluster, 0, [1, 2])
    cluster.deliver(*of_first_term)
    cluster.exchange(cluster.all)  # the followers refuse the old requests, and their refusals have the new term
    elect(cluster, 1, [2])
    commit(cluster, 1, [2], "bob")
    cluster.read(0)
    cluster.step(0, "heartbeat_timeout")


# ---- 7. Snapshots


def restart_from_snapshot(cluster: Cluster) -> None:
    """A leader restarts from its snapshot, and gets a retry."""
    elect(cluster, 0, [1])
    commit(cluster, 0, [1])
    cluster.write(0, "bob")
    cluster.step(0, "compact")
    cluster.kill_and_restart(0)
    calm(cluster, [0, 1])


def lagging_follower(cluster: Cluster) -> None:
    """A follower catches up by a snapshot, and then leads."""
    elect(cluster, 0, [1])
    commit(cluster, 0, [1])
    cluster.step(0, "compact")
    commit(cluster, 0, [1], "bob")
    replicate(cluster, 0, [2])
    calm(cluster, [2, 1])


def late_snapshot(cluster: Cluster) -> None:
    """A snapshot arrives again, when the follower has a later one."""
    elect(cluster, 0, [1])
    commit(cluster, 0, [1])
    cluster.step(0, "compact")
    commit(cluster, 0, [2])
    cluster.step(2, "compact")
    deliver_all_again(cluster)


def snapshot_meets_entries(cluster: Cluster) -> None:
    """A snapshot reaches a follower that has a longer log of stale entries."""
    elect(cluster, 0, [1])
    for _ in range(3):
        cluster.write(0)
    elect(cluster, 1, [2])
    commit(cluster, 1, [2], "bob")
    cluster.step(1, "compact")
    replicate(cluster, 1, [0])


def snapshot_of_a_prefix(cluster: Cluster) -> None:
    """A snapshot reaches a follower that has those entries, and later ones."""
    elect(cluster, 0, [1])
    commit(cluster, 0, [1, 2])
    first = len(cluster.sent)
    cluster.write(0)
    cluster.write(0, "bob")
    cluster.step(0, "heartbeat_timeout")
    held = [message for message in cluster.sent[first:] if message.target == 2]
    replicate(cluster, 0, [1], up_to=len(cluster.nodes[0].log) - 1)
    cluster.step(0, "compact")

    # A leader that has counted on the held messages sends its snapshot only after a refusal.
    cluster.step(0, "heartbeat_timeout")
    cluster.deliver(*[message for message in cluster.take([0, 2]) if message.kind == "append_entries"])
    cluster.deliver(*cluster.take([0, 2]))
    cluster.step(0, "heartbeat_timeout")
    cluster.deliver(*held, *cluster.take([0, 2]))


# ---- 8. Chaos


def alone(cluster: Cluster) -> None:
    """A cluster has only one node."""
    elect(cluster, 0, [])
    commit(cluster, 0, [])
    cluster.kill_and_restart(0)


def far_behind(cluster: Cluster) -> None:
    """A follower misses 60 writes, and its leader changes."""
    elect(cluster, 0, [1])
    for _ in range(60):
        cluster.write(0)
    replicate(cluster, 0, [1])
    calm(cluster, [1, 2])
