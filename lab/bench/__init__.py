"""Each server is measured beside its real peer in the same run, and beside a floor that shows what Python can do at most."""
