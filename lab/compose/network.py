"""The addresses at which the services of a compose file reach each other.

A host is a service, under any name that Compose gives it, or this machine.  The address of a service has a port of its
container, and an address of this machine has a published port.
"""

from collections.abc import Mapping

import psutil

from lab.compose.files import Description
from lab.compose.service import LOOPBACK, Service, published_ports
from lab.compose.variables import ComposeError


class Network:
    """Finds the service behind an address.  `descriptions` has all services of the file, and `services` has ours."""

    def __init__(self, descriptions: Mapping[str, Description], services: Mapping[str, Service]) -> None:
        self.descriptions = descriptions
        self.services = services
        self.names: dict[str, str] = {}
        for name, each in descriptions.items():
            hosts = [each.get("hostname"), each.get("container_name"), *each.get("networks", ())]
            self.names |= {host.lower(): name for host in hosts if host}
            self.names |= {link.rpartition(":")[2].lower(): link.partition(":")[0] for link in each.get("links", ())}
        self.names |= {name.lower(): name for name in descriptions}
        self.this_machine = {"localhost", "host.docker.internal", "0.0.0.0", LOOPBACK, "::1"}
        self.this_machine |= {each.address for addresses in psutil.net_if_addrs().values() for each in addresses}

    def reference(self, client: Service, host: str, port: str) -> str:
        """Return the reference to the port that `client` reaches at an address.  Raises ComposeError."""
        if "@" in host:  # the errors below would show the password
            raise ComposeError("its peer must be a host, and not a URL with a login")
        name = self.names.get(host.lower())
        host = host.lower().strip("[]")
        if name is None and host not in self.this_machine:
            raise ComposeError(f"its peer {host}:{port} is no service of the file")
        if name is not None and name not in self.services:
            raise ComposeError(f"its peer {host}:{port} is the service {name}, which is not started")

        if name is not None:
            reference = _container_port(self.services[name], port)
        elif client.kind == "kafka":  # a controller names itself as localhost
            reference = _container_port(client, port) or self._published_port(port)
        else:
            reference = self._published_port(port)
        if reference is None:
            raise ComposeError(f"its peer {host}:{port} is no port of a service that is started")
        return reference

    def _published_port(self, port: str) -> str | None:
        """Return the reference for a port of this machine, or None if no service publishes it."""
        for service in self.services.values():
            for key, own in service.listens.items():
                if own and port in map(str, published_ports(service.description, own)):
                    return service.reference(key)
        return None


def _container_port(service: Service, port: str) -> str | None:
    """Return the reference for a port of a service's container, or None if it does not listen there."""
    for key, own in service.listens.items():
        if str(own) == port:
            return service.reference(key)
    return None
