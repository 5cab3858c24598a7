"""A shared HTTP cache in memory (RFC 9111).  README.md is its tour."""
