"""Service discovery under faults: backends come and go, while their registry fails too."""
