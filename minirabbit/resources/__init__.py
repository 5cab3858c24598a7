"""What the broker measures: memory, disk and messages, and what it does when memory or disk runs low."""
