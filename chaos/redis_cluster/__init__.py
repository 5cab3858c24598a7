"""Redis Cluster under faults, failovers and reshardings."""
