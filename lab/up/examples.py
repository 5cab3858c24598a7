"""The applications in examples/ as servers of the lab, so that `mini kill`, `mini logs` and the dashboard work on them."""

from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from lab.processes.examples import NEEDS, Example, Service, all_examples, service_answers
from lab.processes.lb import accepts
from lab.up.logins import GUEST
from lab.up.servers import Server

ADMIN_STEP = 9
"""The admin port of an application's balancer is this far above its own port, if that is free."""


def servers_of(example: Example, elsewhere: Mapping[str, str], among: Sequence[Server]) -> list[Server]:
    """Return the services of an application, and last its balancer.

    elsewhere   the addresses of servers that run outside the lab, by the names of those that they replace
    among       the project's servers, whose logins the services use
    """
    # The addresses in NEEDS have the default logins already.
    logins = {server.name: server.login for server in among if server.login.password and server.login != GUEST}

    def address_of(server: str, ports: Sequence[int]) -> str:
        need = NEEDS[server]
        if server not in logins:
            return need.value(ports)
        scheme, _, _ = need.address.partition("://")
        return ",".join(logins[server].url(scheme, f"127.0.0.1:{port}") for port in ports)

    def command(service: Service, port: int, folder: Path, number: int = 1, **beside: Sequence[int]) -> list[str]:
        addresses = {server: address_of(server, ports) for server, ports in beside.items()} | dict(elsewhere)
        return example.service_command(service, folder.name, port + number - 1, folder.parent, addresses)

    def balancer_command(port: int, folder: Path, admin: int, **beside: Sequence[int]) -> list[str]:
        return example.balancer_command(port, admin, folder, beside)

    server = partial(Server, doc=example.doc, beside_by_name=True, by_default=False)
    needs = tuple(name for name in example.needs if name not in elsewhere)
    services = [
        server(
            name=each.name,
            port=each.port,
            command=partial(command, each),
            answers=service_answers,
            connect="curl localhost:{port}/health",
            nodes=each.nodes,
            beside=needs,
        )
        for each in example.services
    ]
    balancer = server(
        name=example.balancer,
        port=example.port,
        command=balancer_command,
        answers=accepts,
        connect="curl localhost:{port}   or open it in a browser",
        further=(("admin", example.port + ADMIN_STEP),),
        beside=tuple(each.name for each in example.services),
    )
    return [*services, balancer]


def example_servers(among: Sequence[Server]) -> list[Server]:
    """Return the servers of all applications, as they run on the lab's own Redis, Kafka and so on."""
    return [server for example in all_examples().values() for server in servers_of(example, {}, among)]
