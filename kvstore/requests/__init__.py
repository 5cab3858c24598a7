"""The coordination of clients' requests: whom to ask, and when the replies are enough."""
