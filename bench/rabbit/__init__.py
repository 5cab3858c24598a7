"""`mini bench rabbit`.  Start with rows.py."""
