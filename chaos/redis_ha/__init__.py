"""Redis with replicas and sentinels under faults.  Begin with scenario.py."""
