"""Consumer groups of both protocols in Kafka's scenario."""
