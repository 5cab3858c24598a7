"""What the nodes know together: the ring, the buckets, and which members are up."""
