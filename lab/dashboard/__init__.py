"""The dashboard: a picture of the running servers, with buttons that break them.  README.md is the tour."""
