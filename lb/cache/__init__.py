"""A shared HTTP cache in memory (RFC 9111).  README.md is its tour."""

from mini_former import keep_former_names

keep_former_names(globals())
