"""What a client can wait for: a key, a message, the end of a pause, or an invalidation."""
