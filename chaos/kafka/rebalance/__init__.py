"""The chaos test in which partitions are reassigned while brokers are killed."""
