"""The client behind `mini kafka topics|produce|consume|...`.  It works with any Kafka since 2.4.

It uses the broker's wire declarations.  connection.py is one socket and agrees on versions.  cluster.py knows which
broker to ask.  Each task has a module: partitioner.py, producer.py, consumer.py with group_member.py and assignors.py,
admin.py.

A *lane* is one of the connections to a broker.
"""
