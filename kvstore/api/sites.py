"""The two HTTP ports of a node: Riak's API, and the optional admin port with /metrics and /health."""

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from aiohttp import web
from aiohttp.http import HttpProcessingError

from serving.listener import listen_error
from serving.open_connections import OpenConnections

from ..cluster.membership import Address
from ..node import Node
from ..stats import COUNTERS, GAUGES, trouble_of
from .routes import answer

LINE_BYTES_MAX = 16 * 1024
"""Enough for the longest key with every byte quoted."""

logger = logging.getLogger("kvstore.http")
# A client that sends malformed HTTP gets its 400.  A traceback in the log would say that the node is at fault.
logger.addFilter(lambda record: not (record.exc_info and isinstance(record.exc_info[1], HttpProcessingError)))


@asynccontextmanager
async def riak_site(node: Node) -> AsyncIterator[Address]:
    """Serve Riak's API, and yield its address.  A compressed body is stored as it came.  Raises ListenError."""
    host, port = node.settings.http
    server = web.Server(
        partial(answer, node), logger=logger, access_log=None, auto_decompress=False, max_line_size=LINE_BYTES_MAX
    )
    runner = web.ServerRunner(server, shutdown_timeout=node.settings.drain_seconds)
    await runner.setup()
    try:
        try:
            await web.TCPSite(runner, host, port, backlog=511).start()
        except OSError as error:
            raise listen_error(error, f"{host}:{port}") from None
        yield host, runner.addresses[0][1]
    finally:
        await runner.cleanup()


@asynccontextmanager
async def admin_site(node: Node, clients: OpenConnections) -> AsyncIterator[None]:
    """Serve /metrics and /health on the admin port.  Raises ListenError."""
    from serving.admin import Admin, Metric, connection_metrics  # only this port needs prometheus-client

    metrics = [
        *(Metric(name, "gauge", doc, partial(read, node)) for name, (doc, read) in GAUGES.items()),
        *(Metric(name, "counter", doc, partial(node.counts.__getitem__, name)) for name, doc in COUNTERS.items()),
        *connection_metrics(clients),
    ]
    admin = Admin("kvstore", metrics, partial(trouble_of, node))
    await admin.start(node.settings.admin_bind, node.settings.admin_port)
    try:
        yield
    finally:
        await admin.stop()
