"""A cluster of minirabbit under faults.  Begin with scenario.py."""
