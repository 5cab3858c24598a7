"""How many nodes the clusters of `mini up` begin with, and how many `mini start` may grow them to."""

KAFKA_NODES = 3
KAFKA_NODES_MAX = 5
KV_NODES = 5
KV_NODES_MAX = 9
