"""A consumer group in Kafka's scenario."""
