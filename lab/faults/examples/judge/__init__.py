"""The drill of examples/judge."""
