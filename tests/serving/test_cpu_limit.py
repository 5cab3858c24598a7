"""A computation that uses too much CPU time is interrupted."""

import gc

import pytest

from serving.regex.cpu_limit import OutOfTime, within


class SlowToCollect:
    """Garbage that only the collector finds.  Its finalizer runs until the timer's signal has ended it, or for a while."""

    def __init__(self):
        self.cycle = self

    def __del__(self):
        for _ in range(self.steps):
            pass

    steps = 10**7


def test_a_finalizer_does_not_swallow_the_interruption(monkeypatch):
    def allocate():
        SlowToCollect()
        for _ in range(100):
            [[] for _ in range(100_000)]

    with pytest.raises(OutOfTime):
        within(0.01, allocate)
    monkeypatch.setattr(SlowToCollect, "steps", 0)
    gc.collect(0)
    assert gc.isenabled()
