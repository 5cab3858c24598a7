"""The cache of the load balancer under faults, also with several in a row."""
