"""minirabbit under faults.  Start with scenario.py."""
