"""`mini_chaos.explore()` tries one fault at a time at each step of each worker, and judges what became of each job.

    the rules      learning.py     which requests are steps
                   trials.py       which trials they get, and the verdict on their jobs
                   table.py        the report
    the processes  explorer.py     a whole exploration
                   fault_free.py   its runs without faults
                   controls.py     checks the test's `done`
                   injection.py    one trial
                   batches.py      a trial with several jobs in flight
                   takeover.py     a trial with a second worker
                   harness.py      what all these share
                   jobs.py         calls the test's `send` and `done`
                   backlog.py      asks a broker how much work waits in it

Source: the method is Filibuster's, and the verdict follows Jepsen's checker for queues.
"""
