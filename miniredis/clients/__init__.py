"""What a client can wait for: a key, a message, the end of a pause, or an invalidation."""

from mini_former import keep_former_names

keep_former_names(globals())
