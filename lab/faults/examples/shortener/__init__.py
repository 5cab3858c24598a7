"""The drill of examples/shortener."""
