"""The environment of a container, for the tests of the images' variables."""

import os

import pytest


@pytest.fixture
def set_variables(monkeypatch):
    """Return a function that sets the variables in a block of NAME=value lines."""
    for name in [name for name in os.environ if name.startswith("KAFKA_")]:
        monkeypatch.delenv(name)
    return lambda block: [monkeypatch.setenv(*line.strip().split("=", 1)) for line in block.strip().splitlines()]
