"""Benchmarks of each server against the real one, and against a baseline that shows what Python can do at best."""
