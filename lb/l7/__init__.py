"""Balancing at the application layer: a backend is chosen for each HTTP request.  interfaces.py draws the path."""
