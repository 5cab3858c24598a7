"""The consumer protocol (KIP-848): the coordinator assigns the partitions, and moves the members one by one.

A member sends only one kind of request, the heartbeat.  Three epochs say how far a change has come:

    group epoch        rises when a member joins or leaves, a subscription changes, or a subscribed topic changes
    assignment epoch   the group epoch for which the coordinator has computed the *target*: who shall own what
    member epoch       the assignment epoch that this member has reached.  Its heartbeats and commits carry it

There is no barrier.  A member that keeps its partitions never stops reading, and a slow member delays only the partitions
that it must give up.

Reading order:

    reconciliation.py   the heart: how one member gets from what it has to its target
    group.py            one group: members, targets, and who owns each partition
    heartbeats.py       joining, staying, leaving and timeouts;  validation.py, what a heartbeat must contain
    planning.py         the next target;  assignors.py computes it, and topic_patterns.py matches the patterns
    changes.py          how a change is written to the log, or undone;  records.py, its records
    describe.py         ConsumerGroupDescribe

Source: KIP-848; Kafka `GroupMetadataManager.consumerGroupHeartbeat`.
"""
