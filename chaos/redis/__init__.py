"""miniredis under faults.  Start with scenario.py."""
