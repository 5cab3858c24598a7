"""HTTP/2 to clients.  Each stream becomes an ordinary exchange, and the backends still speak HTTP/1.1."""
