"""The metrics of a balancer for Prometheus, as a table.  Each name gets the prefix `lb_`."""

from collections.abc import Callable, Iterable
from typing import Literal

from serving.admin import Figure, Histogram, Labels, Metric, connection_metrics

from ..backend import Backend
from ..health.response_times import BOUNDS
from ..pool import Pool
from ..server import Server

Kind = Literal["counter", "gauge", "histogram"]


def metrics_of(server: Server) -> list[Metric]:
    """Return the table.  Its figures are read when Prometheus asks."""
    shared = server.shared

    # The kinds of rows.
    def counted(name: str, label: str, doc: str, read: Callable[[], Iterable[tuple[object, int]]]) -> Metric:
        def read_all() -> dict[Labels, Figure]:
            return {(str(key),): count for key, count in read() if count}

        return Metric(name, "counter", doc, read_all, (label,))

    def of_pools(name: str, kind: Kind, doc: str, read: Callable[[Pool], Figure]) -> Metric:
        def read_all() -> dict[Labels, Figure]:
            return {(pool.name,): read(pool) for pool in server.pools.values()}

        return Metric(f"pool_{name}", kind, doc, read_all, ("pool",))

    def of_backends(name: str, kind: Kind, doc: str, read: Callable[[Backend], Figure]) -> Metric:
        def read_all() -> dict[Labels, Figure]:
            pools = server.pools.values()
            return {(pool.name, each.name): read(each) for pool in pools for each in pool.backends.values()}

        return Metric(f"backend_{name}", kind, doc, read_all, ("pool", "backend"))

    def of_caches(name: str, kind: Kind, doc: str) -> Metric:
        def read() -> Figure:
            totals = shared.caches.totals()
            return totals[name] if totals else 0

        return Metric(f"cache_{name}", kind, doc, read)

    def times(backend: Backend) -> Histogram:
        return Histogram(BOUNDS, backend.times.counts, backend.times.total)

    return [
        *connection_metrics(shared.clients),
        counted("answers", "status", "HTTP answers to clients.", lambda: enumerate(shared.statuses)),
        counted("refusals", "reason", "Clients turned away before any request.", shared.refusals.items),
        counted("reloads", "outcome", "Reloads of the configuration.", server.reloads.items),
        Metric("access_log_lost", "counter", "Lines that could not be written.", lambda: shared.log.lost),
        counted("cache_requests", "outcome", "Requests that a cache may answer.", shared.caches.counts.items),
        of_caches("evictions", "counter", "Responses that had to make room for others."),
        of_caches("objects", "gauge", "Stored responses."),
        of_caches("bytes", "gauge", "The memory in use, with the bodies that are being fetched or sent."),
        of_caches("size", "gauge", "The bytes that the caches may use."),
        of_pools("requests", "counter", "Requests, connections and sessions.", lambda each: each.requests),
        of_pools("queued", "gauge", "Requests that wait for room.", lambda each: len(each.queue.waiters)),
        of_pools("retries", "counter", "Requests sent to a further backend.", lambda each: each.retries),
        of_pools("retries_denied", "counter", "Retries that the budget refused.", lambda each: each.budget.denied),
        of_backends("up", "gauge", "1 if it is healthy and enabled.", lambda each: each.state(shared.now()) == "up"),
        of_backends("active", "gauge", "Requests or connections in flight.", lambda each: each.active),
        of_backends("idle_connections", "gauge", "Connections kept for reuse.", lambda each: each.unused_connections),
        of_backends("requests", "counter", "Attempts.", lambda each: each.requests),
        of_backends("failures", "counter", "Attempts whose connection failed.", lambda each: each.failures),
        of_backends("response_seconds", "histogram", "The time to first byte, or to connect at L4.", times),
    ]
