"""The load balancer under faults.  Start with scenario.py."""
