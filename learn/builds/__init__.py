"""`mini build`: a learner writes a whole server, and a black-box checker tries it stage by stage.  See README.md."""

SOLUTIONS = {
    "lb": "nano_lb.py",
    "redis": "nano_redis.py",
    "kv": "nano_dynamo.py",
    "raft": "nano_raft.py",
    "kafka": "nano_kafka.py",
}
"""The subjects, and the one-file server of each.  A subject has its tasks in NAME.md, and its checks in NAME.py."""
