"""The key-value store under faults.  Start with scenario.py."""
