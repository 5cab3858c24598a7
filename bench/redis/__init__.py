"""`mini bench redis`.  Start with rows.py."""
