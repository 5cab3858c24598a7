"""A RabbitMQ server: AMQP 0-9-1 with RabbitMQ's extensions, its management API, and a message log of our own.

learn/5-rabbit.md explains it, and docs/minirabbit.md is the reference.  The process begins in server.py.
"""

PRODUCT = "RabbitMQ"
RABBIT_VERSION = "3.13.7"
"""The version reported to clients by default (versions.py).  Celery uses it to choose how to limit deliveries: with a 4.x
version, a worker stalls if it holds more delayed tasks than its prefetch count.
"""
