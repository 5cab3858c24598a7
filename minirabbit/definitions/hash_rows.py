"""The rows of consistent-hash exchanges in the stored definitions, so that a key reaches the same queue after a restart.

The bindings alone do not say where the row has gaps, nor in which order they came (routing/consistent_hash.py).  So each run
of buckets has a record of its own, and a new binding writes only one, however long the row is:

    key    virtual host, exchange, index of the run
    value  {"weight": 2, "kind": "queue", "name": "jobs"}, or only the weight for a gap

A run whose destination does not survive the restart becomes a gap.  Bindings that no run names, such as those of an earlier
release, get their buckets as new bindings do.  A cluster stores no rows, because its rows have no gaps (cluster/hosts.py).
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from minirabbit.routing.exchanges import Exchange

if TYPE_CHECKING:
    from minirabbit.queues.queue import Queue
    from minirabbit.services import Services
    from minirabbit.virtual_host import VirtualHost

HASH_RUN = "hash_run"
"""The kind of these records."""


def store_row(host: VirtualHost, exchange: Exchange) -> None:
    """Bring the records of an exchange up to date.  One of another kind has none, and neither has a deleted one."""
    broker = host.broker
    if not exchange.durable or broker.definitions is None:
        return
    run_count = 0
    matcher = host.routing.hash_matcher(exchange)
    if matcher is not None:
        run_count = len(matcher.row.owners)
        for index, owner, weight in matcher.row.take_changes():
            broker.remember(HASH_RUN, (host.name, exchange.name, str(index)), _record_of(owner, weight))
    for index in range(run_count, exchange.stored_runs):
        broker.forget(HASH_RUN, (host.name, exchange.name, str(index)))
    exchange.stored_runs = run_count


def _record_of(owner: Exchange | Queue | None, weight: int) -> dict[str, Any]:
    """Return the value of a run's record.  `_owner_of` reads it."""
    if owner is None:
        return {"weight": weight}
    return {"weight": weight, "kind": "exchange" if isinstance(owner, Exchange) else "queue", "name": owner.name}


def restore_rows(
    broker: Services, hosts: Iterable[VirtualHost], records: Iterable[tuple[tuple[str, ...], Mapping[str, Any]]]
) -> None:
    """Arrange the rows of all exchanges as their records say, and store the result.  The bindings must exist already."""
    stored: dict[tuple[str, str], dict[int, Mapping[str, Any]]] = defaultdict(dict)
    for (vhost, name, index), value in records:
        stored[vhost, name][int(index)] = value

    for host in hosts:
        for exchange in host.routing.exchanges.values():
            matcher = host.routing.hash_matcher(exchange)
            if matcher is not None:
                runs = stored.pop((host.name, exchange.name), {})
                matcher.restore([(_owner_of(host, value), value["weight"]) for _, value in sorted(runs.items())])
                exchange.stored_runs = max(runs, default=-1) + 1
                store_row(host, exchange)

    # An earlier release, or a crash in the middle of a deletion, may have left the records of an exchange that is gone.
    for (vhost, name), runs in stored.items():
        for run in runs:
            broker.forget(HASH_RUN, (vhost, name, str(run)))


def _owner_of(host: VirtualHost, value: Mapping[str, Any]) -> Exchange | Queue | None:
    """Return the destination that the record of a run names, or None if it names none that exists."""
    if "name" not in value:
        return None
    return host.queues.get(value["name"]) if value["kind"] == "queue" else host.routing.exchanges.get(value["name"])
