"""Chaos tests of the applications in examples/.  harness.py runs one of them, and each has a folder with its chaos test."""
