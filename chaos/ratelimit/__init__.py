"""The rate limiters under faults.  Start with scenario.py."""
