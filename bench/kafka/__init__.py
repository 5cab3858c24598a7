"""`mini bench kafka`.  Start with rows.py."""
