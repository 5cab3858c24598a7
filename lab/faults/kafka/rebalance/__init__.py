"""The drill in which partitions move while brokers are killed."""
