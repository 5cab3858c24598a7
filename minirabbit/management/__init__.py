"""The management API of RabbitMQ, its metrics for Prometheus, and the management UI.

Begin with routes.py, the table of all routes.
"""
