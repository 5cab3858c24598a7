"""gRPC: what a call needs beyond HTTP/2.  Start with README.md."""
