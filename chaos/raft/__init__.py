"""Raft under faults.  Start with scenario.py."""
