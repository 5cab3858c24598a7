"""The settings of nodes, topics and groups, as tables.  Start with options.py."""
