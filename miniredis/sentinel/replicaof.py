"""How a sentinel changes a server's role: it sends REPLICAOF, and repeats it until the server has accepted it.

Source: Redis 7.2 `sentinel.c`, sentinelSendSlaveOf.
"""

from miniredis.sentinel.group import Group, Instance
from miniredis.sentinel.link import NEVER
from miniredis.sentinel.periods import Periods


def promote(group: Group, server: Instance, now: int) -> None:
    """Tell `server` to become a master."""
    _send(group, server, "NO", "ONE", now)


def follow_master(group: Group, server: Instance, now: int) -> None:
    """Tell `server` to become a replica of the group's master."""
    master = group.master.address
    _send(group, server, master.host, str(master.port), now)


def must_resend(group: Group, server: Instance, now: int, periods: Periods) -> bool:
    """Return whether it is time to repeat a REPLICAOF that was lost with its connection, or refused with LOADING."""
    since = server.unconfirmed_since
    is_due = since is not None and now - since >= periods.ping_period
    return is_due and server.commands.is_free_for(group.command("EXEC"))


def _send(group: Group, server: Instance, host: str, port: str, now: int) -> None:
    """Send REPLICAOF under its old name, which every version knows.  The next INFO shows whether it has worked.

    The server also saves its new role, and closes the connections of its clients, so that they ask a sentinel again.
    """

    def on_result(reply: object) -> None:
        """Note that the server has accepted the commands, so that they are not sent again."""
        if not isinstance(reply, Exception):
            server.unconfirmed_since = None

    requests = (
        "MULTI",
        f"SLAVEOF {host} {port}",
        "CONFIG REWRITE",
        "CLIENT KILL TYPE normal",
        "CLIENT KILL TYPE pubsub",
    )
    for name, *arguments in map(str.split, requests):
        server.commands.send(group.command(name), *arguments)
    server.commands.send(group.command("EXEC"), then=on_result)
    server.info_at = NEVER  # so the next INFO is due at once
    server.unconfirmed_since = now
