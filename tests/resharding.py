"""Moves one slot of a Redis Cluster in two steps, so that a test can look in between.  A node has a `url` and a `port`."""

from redis import Redis


def begin_move(slot, source, target):
    """Open the slot on both masters, and move its keys."""
    with Redis.from_url(source.url) as old, Redis.from_url(target.url) as new:
        new.execute_command("CLUSTER", "SETSLOT", slot, "IMPORTING", old.execute_command("CLUSTER", "MYID"))
        old.execute_command("CLUSTER", "SETSLOT", slot, "MIGRATING", new.execute_command("CLUSTER", "MYID"))
        if keys := old.execute_command("CLUSTER", "GETKEYSINSLOT", slot, 1000):
            old.migrate("127.0.0.1", target.port, keys, 0, 60_000, auth=old.get_connection_kwargs().get("password"))


def finish_move(slot, source, target):
    """Give the slot to the target."""
    with Redis.from_url(source.url) as old, Redis.from_url(target.url) as new:
        for node in (new, old):
            node.execute_command("CLUSTER", "SETSLOT", slot, "NODE", new.execute_command("CLUSTER", "MYID"))
