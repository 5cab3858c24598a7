"""The chaos test of examples/judge."""
