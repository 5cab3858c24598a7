"""The base of every server: settings, sockets and signals.  README.md is the reference."""
