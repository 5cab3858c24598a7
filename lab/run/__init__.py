"""`mini run`: a lab that exists for the length of one command.

    mini run (command.py) ──────────▶ the user's command, in the same terminal and process group
        │  ▲                              │ `mini kill redis`
    a pipe │ the variables                ▼
        ▼  │
    the supervisor (servers.py), in a session of its own ──▶ the servers

The supervisor ends its servers when the pipe closes, and the kernel closes it even after kill -9.  Both processes clean up
(folder.py), so it does not matter which one dies.

plan.py chooses the servers, environment.py the variables, and unused.py finds the servers that had no client.
"""
