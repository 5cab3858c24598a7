"""Queues: messages that wait, consumers that take turns, and the rules by which messages leave.

In reading order:

    entry.py          one message in one queue
    consumers.py      room for deliveries, and turns
    waiting.py        the order of those that wait: ten million of them take 80 MB
    queue.py          the queue itself, drawn as a state machine
    rules.py          limits, from the declaration and from policies
    dead_letters.py   the history of a dead letter, and the end of cycles
    quorum_queue.py   a queue that gives up on a message after so many deliveries
    arguments.py      all x-arguments, with the texts of refusals;  expiration.py: the same for one property
    timers.py         what has to be done at a certain moment
    host.py           what a queue asks of the server around it;  queue_types.py: which class a declaration makes
"""
