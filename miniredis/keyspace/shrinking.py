"""The periodic search for tables of the server that have lost most of their entries.  serving/shrinking.py has the rule.

Most commands use these tables, so a timer checks them, and no command has to.  A collection shrinks when it loses elements.
A scan uses its own index (buckets.py), so it does not notice.
"""

from typing import TYPE_CHECKING, Any

from miniredis.keyspace.shards import SHARDS
from serving.shrinking import ENTRY_BYTES_MAX, shrink

if TYPE_CHECKING:
    from miniredis.engine import Engine


def shrink_tables(engine: Engine, tick: int) -> None:
    """Shrink the tables whose turn it is at this `tick`: those of one database, and one shard of each large database."""
    database = engine.databases[tick % len(engine.databases)]
    shards: list[Any] = [each.shards[tick % SHARDS] for each in engine.databases if each.shards]
    if not database.shards:
        shards.append(database)
    for shard in shards:
        for table in (shard.values, shard.expires, shard.touched, shard.sizes):
            shrink(table)
    for table in (database.watchers, database.blocked, engine.blocked_clients.needed_keys):
        shrink(table)
    # An OrderedDict takes ten times as long to rebuild, so it waits until it is ten times as empty.
    for table in (engine.tracking.readers, engine.replication.own_keys):
        shrink(table, 10 * ENTRY_BYTES_MAX)
