"""Kafka's scenario of lost and restored data folders."""
