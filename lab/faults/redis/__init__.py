"""miniredis under faults.  Start with scenario.py."""

from mini_former import keep_former_names

keep_former_names(globals())
