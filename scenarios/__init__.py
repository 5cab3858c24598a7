"""For each server: what its clients do, which faults happen, and what must be true afterwards.

A scenario is written once, on asyncio streams, and run in three ways: under virtual time by the simulator, against real
processes by `lab/chaos.py`, and by the tests.  It imports no server of ours; it speaks the protocol, like any client.
"""
