"""What runs inside the traced processes.  It wraps their functions from outside, so the servers need no hooks."""
