"""`mini bench ratelimit`.  Start with rows.py."""
