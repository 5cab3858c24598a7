"""The setup that all tests share."""

import gc

import pytest
from hypothesis import HealthCheck, settings

# On a busy machine, Hypothesis must not fail a test for being slow.
settings.register_profile("untimed", settings.default, deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("untimed")


@pytest.fixture(autouse=True, scope="module")
def frozen_heap():
    """Hide the objects of pytest and of all imported modules from the garbage collector.

    Every simulated run ends with a full collection, which would otherwise take longer than most runs themselves.
    """
    gc.collect()
    gc.freeze()
