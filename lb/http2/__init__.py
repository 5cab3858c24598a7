"""HTTP/2 to clients and to backends.  Each stream is an ordinary exchange, so the two sides choose their versions freely."""
