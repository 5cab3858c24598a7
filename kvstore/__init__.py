"""A key-value store after Amazon's Dynamo.  learn/4-dynamo.md explains it, and docs/kvstore.md is the reference."""
