"""The commands and the variables of a project's own processes.  They are made when all ports of the lab are known."""

import os

from lab.application import OWN_PORT
from lab.members import Lab, Member
from lab.variables import variables_of
from serving.references import filled_in, reference_to
from tooling.processes.child import ROOT, our_program
from tooling.processes.family import FamilyChild
from tooling.terminal import TYPED_AS

NOT_INHERITED = (TYPED_AS, "LB_URL")
"""A command node may start without the balancer.  An inherited LB_URL would then lead to that of another lab."""


def give_command(lab: Lab, member: Member) -> None:
    """Set the command of a command node, or of a balancer that has a `config`."""
    server = member.server
    child = member.child
    ports = {
        reference_to(each.name, port_name): port
        for each in lab.members.values()
        for port_name, port in each.ports().items()
        if port_name in each.server.first_ports()
    }
    if server.program:
        assert isinstance(child, FamilyChild)
        child.command = [filled_in(word, ports).replace(OWN_PORT, str(member.port)) for word in server.program.words]
        child.variables = {**_inherited(), **_variables_for(lab, member), **server.program.variables}
    else:
        # The balancer reads the user's file in place.  So its relative paths hold, and `mini lb reload` sees each edit.
        ports |= {reference_to("lb", port_name): port for port_name, port in member.ports().items()}
        options = [f"--reference={reference}={port}" for reference, port in ports.items()]
        options += ["--admin-port", str(member.further["admin"]), *server.options]
        child.command = our_program("cli.main", "lb", "start", str(server.config), *options)


def _variables_for(lab: Lab, member: Member) -> dict[str, str]:
    """Return the variables of `mini env`, and those that tell a command node who it is."""
    # The first server of each kind gets the plain names.  The lab may have others, which this node has not asked for.
    rows = sorted(lab.rows(), key=lambda row: row["server"] not in member.server.beside)
    variables = variables_of(rows) | {"MINI_DATA": str(lab.data), "MINI_NODE": member.name}
    if member.port:
        variables["PORT"] = str(member.port)
    return variables


def _inherited() -> dict[str, str]:
    """Return the user's environment, without what `mini up -d` has added for the supervisor."""
    variables = {name: value for name, value in os.environ.items() if name not in NOT_INHERITED}
    users_path = variables.pop("PYTHONPATH", "").removeprefix(str(ROOT) + os.pathsep)
    if users_path not in ("", str(ROOT)):
        variables["PYTHONPATH"] = users_path
    variables.setdefault("PYTHONUNBUFFERED", "1")  # or `mini logs` would show a `print` only much later
    return variables
