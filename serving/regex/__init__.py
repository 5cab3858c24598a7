"""Regular expressions that cannot freeze a server.  Read patterns.py first: it chooses how a pattern is matched."""
