"""The command `mini`.  Start with main.py."""
