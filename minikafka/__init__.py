"""A Kafka broker and controller: Apache Kafka 4.1's protocol and files, leaders, followers and groups.

learn/7-kafka.md explains it, and docs/minikafka.md is the reference.  The process begins in main.py.
"""

KAFKA_VERSION = "4.1.1"
"""The version of Apache Kafka whose protocol, errors, settings and file formats minikafka follows."""
