"""Service discovery: the backends of a pool come from a watched file, or register themselves.  README.md has the tour."""
