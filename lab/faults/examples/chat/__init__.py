"""The drill of examples/chat."""
