"""A load balancer for TCP, UDP and HTTP.  learn/3-lb.md explains it, and docs/lb.md is the reference."""
