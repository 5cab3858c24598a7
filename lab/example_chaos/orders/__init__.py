"""The chaos test of examples/orders."""
