"""Bytes to messages and back.  Nothing here knows a socket, a clock or a backend."""

from mini_former import keep_former_names

keep_former_names(globals())
