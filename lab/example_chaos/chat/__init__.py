"""The chaos test of examples/chat."""
