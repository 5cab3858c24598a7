"""The variables of a run's command.  Those of `--as` win over ours, and ours win over the user's own.

Only the names of variables are printed, since a value may hold a password.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from lab.members import Lab
from lab.variables import variables_of
from serving.references import LOCAL_PORT, REFERENCE
from tooling.processes.redis_queries import ask

if TYPE_CHECKING:  # most runs have no compose file, and need not import its readers
    from lab.compose import Application

Rows = Sequence[Mapping[str, Any]]
Say = Callable[[str], None]

PART = "(UR[IL]|DSN|ADDR|ADDRESS|SERVER|HOST|HOSTNAME|PORT|USERNAME|PASSWORD)"
FAMILIES = (
    re.compile(f"REDIS_{PART}"),
    re.compile(f"REDIS_CLUSTER_({PART}|NODES)"),
    re.compile(f"(AMQP|RABBITMQ)_(MANAGEMENT_)?{PART}"),
    re.compile(f"KAFKA_({PART}|BOOTSTRAP_SERVERS|BROKERS?)"),
)
"""The variables of one family describe one server together, so a client may combine them."""


def changes_for(lab: Lab, application: Application | None, outer: Mapping[str, str], say: Say) -> dict[str, str | None]:
    """Return the variables that the command gets on top of `outer`.  None removes a variable."""
    rows = lab.rows()
    ours = variables_of(rows)
    of_service = _of_application(lab, application, say) if application else {}
    outer = {name: value for name, value in outer.items() if value}

    kept = [name for name in ours if _names_another_server(outer.get(name, ""), ours[name], rows)]
    changes: dict[str, str | None] = {name: value for name, value in ours.items() if name not in kept}
    if application:
        left_out = [name for name in _contradicting(application, of_service, rows) if name not in kept]
        if left_out:
            say(f"Not set, because the variables of {application.name} describe another server: {', '.join(left_out)}")
            changes |= dict.fromkeys(left_out)  # the shell's values would not fit that server either
    changes |= of_service

    replaced = [name for name, value in changes.items() if name in outer and outer[name] != value]
    if replaced:
        say(f"Replaced in your environment: {', '.join(replaced)}")
    only_outer = {name: value for name, value in outer.items() if name not in of_service}
    if _has_stray_password(only_outer, ours, rows):
        say("Removed from your environment: REDIS_PASSWORD, because this run's Redis has no password")
        changes["REDIS_PASSWORD"] = None

    clusters = list(dict.fromkeys(row["cluster"] for row in rows if row["role"] == "kafka"))
    if len(clusters) > 1:
        say(f"KAFKA_BOOTSTRAP_SERVERS lists one of {len(clusters)} clusters; each broker has a KAFKA_BROKER_NAME too")
    return changes


def _contradicting(application: Application, of_service: Mapping[str, str], rows: Rows) -> list[str]:
    """Return those of our variables that are wrong for the server to which the service's own of that family lead."""
    ours = variables_of(rows)
    found = []
    for family in FAMILIES:
        clusters: set[str] = set()
        for name in filter(family.fullmatch, of_service):
            clusters |= _clusters_in(of_service[name], rows)
            # A host without a port shows its server only before it is rewritten.
            clusters |= {row["cluster"] for row in rows if row["name"] == application.service_in.get(name)}
        if clusters:
            right = variables_of(row for row in rows if row["cluster"] in clusters)
            found += [name for name in filter(family.fullmatch, ours) if ours[name] != right.get(name)]
    return [name for name in found if name not in of_service]


def _names_another_server(value: str, our_value: str, rows: Rows) -> bool:
    """Return whether the user's value leads to a server of this run, and to another one than our value does."""
    theirs = _clusters_in(value, rows)
    return bool(theirs) and not theirs & _clusters_in(our_value, rows)


def _clusters_in(text: str, rows: Rows) -> set[str]:
    """Return the clusters of this run to which the addresses in a text lead.  A single server counts as a cluster."""
    ports = set(map(int, LOCAL_PORT.findall(text)))
    return {row["cluster"] for row in rows if ports & {row["port"], *row["other_ports"].values()}}


def _has_stray_password(outer: Mapping[str, str], ours: Mapping[str, str], rows: Rows) -> bool:
    """Return whether the user's REDIS_PASSWORD would make a client authenticate to a Redis that has no password."""
    if "REDIS_PASSWORD" not in outer or "REDIS_PORT" not in ours:
        return False
    with suppress(OSError):  # a Redis that has a password does not answer the question
        addresses = [row["address"] for row in rows if row["port"] and row["url"].startswith("redis")]
        return "REDIS_USERNAME" not in outer and all(ask(address, ["ACL", "WHOAMI"], 5.0) for address in addresses)
    return False


def _of_application(lab: Lab, application: Application, say: Say) -> dict[str, str]:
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
