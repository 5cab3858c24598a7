"""The chaos test of examples/shortener."""
