"""Where limiters keep their state, and what happens when a store does not answer."""
