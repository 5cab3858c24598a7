"""`mini bench lb`.  Start with rows.py."""
