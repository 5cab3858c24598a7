"""What clients talk to: Riak's HTTP API, and a port for Redis clients."""
