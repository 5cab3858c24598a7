"""Queues: messages that wait, consumers that take turns, and the rules by which messages leave.

In reading order:

    queue.py          a classic queue, and the way of a message: published, delivered, settled
    consumers.py      prefetch limits and round-robin dispatch
    entry.py          one message in one queue
    ready_messages.py the ready messages, in order: ten million of them take 80 MB
    paged_out.py      the messages that only the log holds, when memory is short
    purging.py        how the log learns of a purge
    rules.py          limits, from the declaration and from policies;  limits.py: what exceeds them is dropped
    sparing.py        the messages that a length limit leaves out, because a consumer has room for them
    dead_letters.py   the history of a dead letter, and the end of cycles;  death_history.py: the entries of that history
    letter_encoding.py the headers, the address and the body of a dead letter
    quorum_queue.py   a queue with a delivery limit;  returns.py: what counts for that limit
    weighted_messages.py its two priorities in RabbitMQ 4.2;  strict_messages.py: its 32 priorities since 4.3
    leniency.py       warnings where a quorum queue of RabbitMQ is stricter
    arguments.py      all x-arguments, with the texts of refusals;  expiration.py: the same for one property
    missing_features.py the arguments and headers of RabbitMQ 4.3 and 4.4 that are refused
    timers.py         what has to be done at a certain moment
    host.py           what a queue asks of the server around it;  queue_types.py: which class a declaration makes
"""
