"""Lets the tier `processes` start our programs as forks, because a short-lived server spends most of its time on imports.

    test process ── Popen ──▶ fork server ── fork ──▶ a process that exits at once ── fork ──▶ the program
          ▲                                                                                        │
          └───────────────────────────────── adopts it, as a subreaper ◀───────────────────────────┘

So the program is a real child of the test, with its own pid, files, signals and exit code.  Anything unusual about a command
starts a new Python, as always.  So does every command in the quick tier, and on other systems than Linux.

plugin.py      which programs are forked, and what is imported for each
server.py      the fork server, and both ends of its socket
"""
