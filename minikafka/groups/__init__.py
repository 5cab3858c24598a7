"""Consumer groups: which consumer reads which partition, and how far it has read.

Each partition of a topic is assigned to one consumer of a group.  In the older ("classic") protocol,
the broker only *coordinates*.  It keeps the list of members, notices when one is gone, and makes all of
them rejoin.  It names one member the leader and sends it the metadata of all members.  The leader computes each
member's assignment, and the broker passes these on unchanged.  So a new assignment strategy needs
only a new client library, and Kafka Connect assigns connectors with the same four requests.

    consumer        FindCoordinator -> JoinGroup -> SyncGroup -> Heartbeat, Heartbeat, ... OffsetCommit ... -> LeaveGroup
    coordinator                        waits for     waits for
                                       the members   the leader

Each round of joining raises the group's *generation*, and every heartbeat and commit carries this number.  A consumer
that slept through a round still believes that it owns its partitions.  Its next commit has an old generation and is
refused, so it cannot move the offsets of the new owner.  Records may still be processed twice: a group only guarantees to
deliver each record at least once.

The price is that all members stop for each change ("stop the world").  Clients soften this in two ways.  They can join
twice and give up only the partitions that move (cooperative rebalancing, KIP-429).  They can also use names that
survive a restart (static members, KIP-345).  In the newer protocol (KIP-848) the broker computes the assignments, and
moves the members one by one through their heartbeats, without a barrier.  consumer_protocol/ implements it.  Both kinds of
groups share the offsets, the log and the timers.

The coordinator stores its state in __consumer_offsets, a compacted topic.  A hash of the group id selects a partition.
That partition's leader coordinates the group, and another replica takes over if the leader dies.

Reading order:

    placement.py      which partition keeps a group
    group.py          one group: members, states, votes; what a state allows
    membership.py     a rebalance step by step, and the session timeout that removes a silent member
    joining.py        the rules of JoinGroup;  leaving.py, those of LeaveGroup
    registry.py       finding and removing groups;  initial_delay.py, why a new group's first rebalance waits
    responses.py      the responses of a rebalance
    offsets.py        committing and fetching offsets;  offset_store.py, how long they are kept
    group_records.py  groups and offsets as records;  loading.py reads them back;  describe.py shows them to tools
    writes.py         what waits for the high watermark;  timers.py, what waits for a time
    coordinator.py    one interface to all of it: requests in, records and responses out

tests/traces/kafka/groups has examples: two consumers, a rebalance, a static member's restart, a failover.

Differences from Kafka:

- If a client repeats a waiting JoinGroup or SyncGroup on the same connection, the first gets REBALANCE_IN_PROGRESS.
  Kafka leaves it hanging.
- A leader's second SyncGroup does not replace assignments that are being stored.
- A static member that comes back before it has asked for its assignment is not counted as missing.
"""
