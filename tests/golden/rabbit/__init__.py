"""What RabbitMQ answered, as stories that a person can read and that are told to our broker again.

amqp.py        AMQP 0-9-1 once more, written for these tests alone
spelling.py    methods as text, and text as methods
client.py      one connection that says what it is told and notes what it hears
play.py        a story, line by line, against a broker
real.py        the real broker;  ours.py: our broker in this process;  cluster.py: three nodes of ours
stories/       the stories with RabbitMQ's answers
record.py      asks the real broker again and writes its answers into the stories
four.py        the answers of RabbitMQ 4.2.5
at_random.py   random operations against both brokers at once
queue_scripts.py   the same for the limits, requeues and dead letters of both queue types, against RabbitMQ 4
"""
