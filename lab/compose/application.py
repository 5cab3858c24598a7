"""The environment that `mini run --as web` gives its command: that of the service `web`, with addresses of this machine.

    the address leads to                  it becomes
    a server of this run                  a reference such as {cache.port}, which the run fills in
    a service that is left to Docker      its published port; without one, the address stays, and a note names it
    the service itself                    the same, and a note names it
    host.docker.internal                  the loopback

Next: addresses.py finds the addresses in a value.
"""

import re
from typing import NamedTuple

from lab.compose.addresses import Address, rewritten
from lab.compose.files import environment_of
from lab.compose.network import Network
from lab.compose.service import Service, published_ports

OF_THE_CONTAINER = re.compile(
    r"(PYTHON|GO|CLASS|NODE_|GEM_|BUNDLE_|LD_LIBRARY_)?PATH|(PYTHON|JAVA_|GEM_|CARGO_|COMPOSER_|GRADLE_USER_|XDG_\w+)?HOME"
    r"|PWD|SHELL|TMPDIR|LD_PRELOAD|VIRTUAL_ENV|UV_PROJECT_ENVIRONMENT|GOROOT|GO(MOD)?CACHE|BUNDLE_(BIN|GEMFILE|APP_CONFIG)"
)
"""The variables that say where a container has its programs and libraries."""
DEFAULT_PORTS = {"http": 80, "https": 443, "amqps": 5671, "postgres": 5432, "postgresql": 5432, "mysql": 3306}
"""The port of a URL that has none.  With another scheme, the service's usual or only port is meant."""
USUAL_PORTS = {"redis": 6379, "sentinel": 26379, "kafka": 9092, "rabbit": 5672}


class FixedPort(NamedTuple):
    """A port that a server must have on this machine, because a variable holds only its host."""

    variable: str
    reference: str  # to the port that the server has anyway
    port: int


class Application:
    """One service whose variables a command takes.  Raises ComposeError.

    written     its variables, as its container would have them
    changed     the new values of those that hold an address
    uses        the services that these addresses name
    service_in  the service that each variable names, or the last one of a list
    """

    def __init__(self, name: str, network: Network) -> None:
        self.name = name
        self.uses: set[str] = set()
        self.service_in: dict[str, str] = {}
        self.fixed_ports: list[FixedPort] = []
        self.notes: list[str] = []
        self._descriptions = network.descriptions
        self._network = network

        variables = environment_of(self._descriptions[name], on_missing_file=self.notes.append)
        paths = [variable for variable in variables if OF_THE_CONTAINER.fullmatch(variable)]
        if paths:
            self.notes.append(f"left out, as paths of the container: {', '.join(paths)}")
        self.written = {variable: value for variable, value in variables.items() if variable not in paths}
        self.changed = rewritten(self.written, self._find_port)
        self._note_quoted_servers()
        self._note_further_ports()

    def _note_further_ports(self) -> None:
        """Name each variable that keeps a container's port beside a rewritten host, as MQ_ADMIN_PORT does beside MQ_HOST."""
        for variable, value in self.written.items():
            is_port = "port" in variable.lower() and re.fullmatch(r"[0-9]{1,5}", value)
            if not is_port or variable in self.changed:
                continue
            hosts = [each for each in self.changed if _first_word(each) == _first_word(variable)]
            for name in sorted({self.service_in[each] for each in hosts if each in self.service_in}):
                if self._is_only_inside(name, int(value)):
                    self.notes.append(f"{variable} still has the port that {name} has inside its container")

    def _is_only_inside(self, name: str, port: int) -> bool:
        """Return whether a service has a port in its container, and not the same one on this machine."""
        published = published_ports(self._descriptions[name], port)
        if port in published or any(fixed.port == port for fixed in self.fixed_ports):
            return False
        if name in self._network.services:
            return self._network.services[name].reference_at(port) is not None
        return bool(published)

    def _note_quoted_servers(self) -> None:
        """Name the variables in which a server stands in quotes, as in JSON.  Only the application knows that form."""
        for variable, value in (self.written | self.changed).items():
            for name in self._network.services:
                if f'"{name}"' in value:
                    self.notes.append(f"{variable} may name {name} as a host, in a form that is not rewritten")

    def _find_port(self, address: Address) -> str | None:
        """Return the port of this machine for an address, or None if it has none."""
        port = address.port or DEFAULT_PORTS.get(address.scheme)
        if address.host == "host.docker.internal":
            return self._port_of_this_machine(address, port)
        name = self._network.names.get(address.host.lower(), "")
        if name not in self._descriptions:
            return None
        if name == self.name:
            self._note_unchanged(address, "your command takes the place of that service")
            return None
        self.service_in[address.variable] = name
        self.uses.add(name)
        if name in self._network.services:
            return self._port_of_server(address, port, self._network.services[name])
        return self._port_of_container(address, port, name)

    def _port_of_this_machine(self, address: Address, port: int | None) -> str | None:
        """Return the port of an address that leads out of Docker.  It stays what it is."""
        port = port or {"redis": 6379, "amqp": 5672}.get(address.scheme)
        if port or not address.has_room_for_port:
            return str(port or 0)
        self._note_unchanged(address, "its port is not known")
        return None

    def _port_of_server(self, address: Address, port: int | None, service: Service) -> str | None:
        """Return the reference to a port of one of our servers."""
        port = port or USUAL_PORTS.get(service.kind, 0)
        reference = service.reference_at(port)
        if reference is None:
            self._note_unchanged(address, f"{service.name} does not listen on port {port}")
        elif not address.has_room_for_port:
            self.fixed_ports.append(FixedPort(address.variable, reference, port))
        return reference

    def _port_of_container(self, address: Address, port: int | None, name: str) -> str | None:
        """Return the published port of a service that we do not start."""
        description = self._descriptions[name]
        inside = [port] if port else sorted({each for each, _ in description.get("ports", ())})
        published = [outside for each in inside for outside in published_ports(description, each)]
        if not published:
            self._note_unchanged(address, f"{name} is left to Docker, and does not publish that port")
        elif all(each in published_ports(description, each) for each in inside) and not address.has_room_for_port:
            return str(inside[0])
        elif len(inside) == 1 and address.has_room_for_port:
            return str(published[0])
        else:  # on the client's default port, this machine may have another database
            self._note_unchanged(address, f"it has no port of its own, and {name} publishes {published[0]}")
        return None

    def _note_unchanged(self, address: Address, reason: str) -> None:
        self.notes.append(f"{address.variable} still names {address.host}, because {reason}")


def _first_word(variable: str) -> str:
    return re.sub(r"[_.].*", "", variable).lower()
