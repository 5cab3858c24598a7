"""The setup that all tests share."""

import gc

import pytest


@pytest.fixture(autouse=True, scope="module")
def frozen_heap():
    """Hide the objects of pytest and of all imported modules from the garbage collector.

    Every simulated run ends with a full collection, which would otherwise take longer than most runs themselves.
    """
    gc.collect()
    gc.freeze()
