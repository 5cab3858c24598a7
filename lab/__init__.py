"""The lab runs the servers, injects faults, and benchmarks them.  Start with README.md."""
