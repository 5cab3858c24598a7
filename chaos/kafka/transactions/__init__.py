"""Kafka's scenario of transactions and compaction."""
