"""Chaos tests and simulation tests.  Each server has a folder with its scenario, and the harnesses that run it."""
