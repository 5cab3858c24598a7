"""Seven servers of one file each.  README.md introduces them.  No file imports another."""
