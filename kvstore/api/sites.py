"""The two HTTP ports of a node: Riak's API, and the optional admin port with /metrics and /health."""

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from serving.open_connections import OpenConnections
from serving.site import Guard, Site, is_clients_mistake

from ..cluster.membership import Address
from ..node import Node
from ..stats import COUNTERS, GAUGES, unready_reason
from .routes import answer

LINE_BYTES_MAX = 16 * 1024
"""Enough for the longest key with every byte quoted."""

logger = logging.getLogger("kvstore.http")
logger.addFilter(lambda record: not is_clients_mistake(record))


@asynccontextmanager
async def riak_site(node: Node) -> AsyncIterator[Address]:
    """Serve Riak's API, and yield its address.  A compressed body is stored as it came.  Raises ListenError."""
    assert node.settings.http is not None, "a node without an HTTP port has no site"
    host, port = node.settings.http
    options = {"logger": logger, "auto_decompress": False, "max_line_size": LINE_BYTES_MAX}
    site = Site(partial(answer, node), Guard(node.settings.allowed_hosts), node.settings.drain_seconds, **options)
    await site.start(host, port)
    try:
        _, bound_port = site.addresses[0]  # for the port 0, the kernel has chosen one
        yield host, bound_port
    finally:
        node.is_stopping = True
        await site.stop()


@asynccontextmanager
async def admin_site(node: Node, clients: OpenConnections) -> AsyncIterator[None]:
    """Serve /metrics and /health on the admin port.  Raises ListenError."""
    from serving.admin import Admin, Metric, connection_metrics  # only this port needs prometheus-client

    def count_of(name: str) -> int:
        return node.counts[name]

    gauges = [Metric(name, "gauge", doc, partial(read, node)) for name, (doc, read) in GAUGES.items()]
    counters = [Metric(name, "counter", doc, partial(count_of, name)) for name, doc in COUNTERS.items()]
    metrics = [*gauges, *counters, *connection_metrics(clients)]
    admin = Admin("kvstore", metrics, partial(unready_reason, node), browsers=Guard(node.settings.allowed_hosts))
    await admin.start(node.settings.admin_bind, node.settings.admin_port)
    try:
        yield
    finally:
        await admin.stop()
