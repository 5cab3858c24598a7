"""A URL shortener.  README.md has the tour."""
