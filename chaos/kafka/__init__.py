"""minikafka under faults.  Start with scenario.py."""
