"""Chaos tests of the applications in examples/.  stage.py runs one of them, and each has a folder with its chaos test."""
