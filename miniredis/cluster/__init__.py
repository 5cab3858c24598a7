"""Redis Cluster: several masters share the keys, and each has replicas that take over when it fails.

No node is in charge.  Each has its own view of who owns which slot (keyspace/slots.py), and gossip makes the views agree.

    view.py          the nodes, their slots and epochs, as this node knows them
    routing.py       whether a request runs here, or gets MOVED, ASK or an error
    query.py         what routing must know of a request: its keys, and what its command and its client allow
    cluster.py       one node: its tick, its links, and what follows from a change of the view
    gossip.py        PING, PONG and MEET: how nodes meet, and whose claim to a slot wins
    failures.py      from one node's suspicion (PFAIL) to a majority's (FAIL)
    failover.py      the election of a replica, and the manual failover
    migration.py     MIGRATE, which moves keys to another server
    messages.py      the bytes on the cluster bus
    nodes_file.py    the text of nodes.conf and of CLUSTER NODES
    link.py          a connection between two nodes
    contract.py      what the rest of the server asks of this package
    sockets.py       the only file that does input and output

Source: "Redis cluster specification"; Redis 7.2 `cluster.c`.
"""
