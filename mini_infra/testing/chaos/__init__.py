"""Chaos tests for the user's own processes, which are called workers here.  docs/chaos.md is the manual.

    in the test's process    chaos.py        `mini_chaos`: its verbs, its verdict and its report
                             faults.py       the plan of a seed, and the thread that follows it
                             hosts.py        applies a verb to a worker or to a node
    in a process of its own  supervisor.py   restarts the workers, and kills them at the moments of the plan
                             worker.py       one command and all its processes
                             relay.py        knows to which worker a connection belongs
                             protocols.py    finds the moments in a connection's frames

The relays and the workers share one event loop, so no byte passes between a moment and its kill.
"""
