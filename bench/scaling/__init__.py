"""`mini bench scaling`: whether a server's cost grows faster than its job.

The file of each server declares its DIMENSIONS.  meter.py measures one at one size, and report.py compares two sizes.
"""
