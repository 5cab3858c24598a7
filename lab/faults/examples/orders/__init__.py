"""The drill of examples/orders."""
