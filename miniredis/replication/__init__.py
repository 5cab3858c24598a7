"""Replication: a master sends every change to its replicas, and does not wait for them.

history.py      the stream of changes, its id and offset, and the backlog
master.py       the side that sends: a full or a partial resync, and then the stream
                (connected_replica.py, snapshot_schedule.py and reports.py are its parts)
liveness.py     its pings, and when it drops a silent or slow replica
replica.py      the side that receives: the conversation with the master, as a state machine
full_resync.py  how a received snapshot replaces the data, wholly or not at all
origin.py       why a replica refuses a master that has restarted empty
doubt.py        why a master that was silent waits for its replicas after all
roles.py        promotion and demotion, what each role refuses, and the regular work of both
connection.py   the replica's socket
"""
