"""Persistence: RDB snapshots and the append-only file (AOF).  Begin with files.py."""
