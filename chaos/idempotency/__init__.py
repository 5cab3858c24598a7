"""The idempotency middleware under faults.  Start with scenario.py."""
