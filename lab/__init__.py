"""The lab supervises the servers for `mini up` and `mini run`, and injects faults into them.  Start with README.md."""
