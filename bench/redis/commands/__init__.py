"""`mini bench redis-commands`: the CPU time of each kind of request, beside redis-server.

cells.py has the requests, and data.py their keys and arguments.  sweep.py times them, replies.py compares the replies,
and report.py prints the result.
"""
