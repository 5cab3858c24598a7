"""minirabbit on three or five nodes.  The tour is README.md beside this file."""
