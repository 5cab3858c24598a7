"""Three or five nodes that act as one broker."""
