"""A forward proxy: the client names the server, and the balancer decides whether it may go there.  See README.md."""
