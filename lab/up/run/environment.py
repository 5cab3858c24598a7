"""The variables of a run's command.  Those of `--as` win over ours, and ours win over the user's own.

Only the names of variables are printed, since a value may hold a password.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from lab.processes.redis_queries import ask
from lab.up.members import Lab
from lab.up.named import REFERENCE
from lab.up.variables import variables_of

if TYPE_CHECKING:  # most runs have no compose file, and need not import its readers
    from lab.up.compose import Application

Rows = Sequence[Mapping[str, Any]]
Say = Callable[[str], None]

LOCAL_PORT = re.compile(r"(?:localhost|127\.0\.0\.1|\[::1\]):(\d{1,5})")


def changes_for(
    lab: Lab, application: "Application | None", outer: Mapping[str, str], say: Say
) -> dict[str, str | None]:
    """Return the variables that the command gets on top of `outer`.  None removes a variable."""
    rows = lab.rows()
    ours = variables_of(rows)
    of_service = _of_application(lab, application, say) if application else {}
    outer = {name: value for name, value in outer.items() if value and name not in of_service}

    kept = [name for name in ours if _names_another_server(outer.get(name, ""), ours[name], rows)]
    replaced = [name for name in ours if name in outer and name not in kept and outer[name] != ours[name]]
    changes: dict[str, str | None] = {name: value for name, value in ours.items() if name not in kept}
    if replaced:
        say(f"Replaced in your environment: {', '.join(replaced)}")
    if _has_stray_password(outer, ours, rows):
        say("Removed from your environment: REDIS_PASSWORD, because this run's Redis has no password")
        changes["REDIS_PASSWORD"] = None

    clusters = list(dict.fromkeys(row["cluster"] for row in rows if row["role"] == "kafka"))
    if len(clusters) > 1:
        say(f"KAFKA_BOOTSTRAP_SERVERS lists one of {len(clusters)} clusters; each broker has a KAFKA_BROKER_NAME too")
    return changes | of_service


def _names_another_server(value: str, our_value: str, rows: Rows) -> bool:
    """Return whether the user's value leads to a server of this run, and to another one than our value does."""

    def clusters_in(text: str) -> set[str]:
        ports = set(map(int, LOCAL_PORT.findall(text)))
        return {row["cluster"] for row in rows if ports & {row["port"], *row["other_ports"].values()}}

    theirs = clusters_in(value)
    return bool(theirs) and not theirs & clusters_in(our_value)


def _has_stray_password(outer: Mapping[str, str], ours: Mapping[str, str], rows: Rows) -> bool:
    """Return whether the user's REDIS_PASSWORD would make a client authenticate to a Redis that has no password."""
    if "REDIS_PASSWORD" not in outer or "REDIS_PORT" not in ours:
        return False
    with suppress(OSError):  # a Redis that has a password does not answer the question
        addresses = [row["address"] for row in rows if row["url"].startswith("redis")]
        return "REDIS_USERNAME" not in outer and all(ask(address, ["ACL", "WHOAMI"], 5.0) for address in addresses)
    return False


def _of_application(lab: Lab, application: "Application", say: Say) -> dict[str, str]:
    """Return the variables of a service, with the ports that its servers have got."""

    def port_of(reference: re.Match[str]) -> str:
        ports = lab.members[reference[1]].ports() if reference[1] in lab.members else {}
        return str(ports.get(reference[2] or "port", reference[0]))

    changed = {name: REFERENCE.sub(port_of, value) for name, value in application.changed.items()}
    implied = {}
    for variable, reference, port in application.fixed_ports:
        ((server, port_name),) = REFERENCE.findall(reference)
        if not lab.serve_also_on(port, lab.members[server], port_name or "port"):
            # The loopback would lead the command to the program that has the port.
            changed.pop(variable, None)
            say(
                f"WARNING: {variable} still names {server}.  It has no port of its own, and port {port} is taken.  "
                "Free that port, or give the service a variable for the port."
            )
        elif variable in ("REDIS_HOST", "RABBITMQ_HOST"):  # our variable for the port may mean another server
            implied[variable.replace("HOST", "PORT")] = str(port)
    different = [name for name, value in changed.items() if value != application.written[name]]
    if different:
        say(f"{application.name}: rewrote the addresses in {', '.join(different)}")
    else:
        say(f"{application.name}: no address in its variables was rewritten")
    return implied | application.written | changed
