"""A chat.  README.md has the tour."""
