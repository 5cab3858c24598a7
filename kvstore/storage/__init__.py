"""Bitcask: the files of one node."""
