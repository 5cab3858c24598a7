"""`mini bench kv`.  Start with rows.py."""
