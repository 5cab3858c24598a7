"""Finds the addresses in an application's variables, and replaces them in the form in which they are written.

    a URL                     redis://:secret@cache:6379/1      amqp://mq      mongodb://a:27017,b:27017/shop
    host:port, or a list      kafka-1:29092,kafka-2:29092       cache:6379,abortConnect=false
    a connection string       Host=db;Port=5432;Database=shop
    two variables             REDIS_HOST=cache and REDIS_PORT=6379

A bare word is a host only if the name of its variable says so.  `QUEUE_CONNECTION=redis` chooses a driver.
"""

import re
from collections.abc import Callable, Mapping
from typing import NamedTuple

from lab.compose.service import LOOPBACK

HOST_AND_PORT = r"[\w.-]+(?::\d{1,5})?"
URL = rf"(?P<before>(?P<scheme>[\w+.-]+)://(?:[^\s/]*@)?)(?P<hosts>{HOST_AND_PORT}(?:,{HOST_AND_PORT})*)(?![\w.@:+-])"
PAIR = r"(?<![/:])(?P<pair>[\w.-]+:\d{1,5})(?![\w.@:-])"
ADDRESSES = re.compile(rf"(?<![\w+.-])(?:{URL}|{PAIR})")
HOST_FIELD = re.compile(r"(?i)((?:^|[;\s])(?:host|hostname|server)=)([\w.-]+)(?=$|[;\s])")
PORT_FIELD = re.compile(r"(?i)((?:^|[;\s])port=)(\d{1,5})(?=$|[;\s])")

HOST_WORD = re.compile(
    r"(?i)(host(_?name)?|server|addr(ess(es)?)?|endpoint|node|broker|ur[il]|(?<![a-z])ip)s?(?![a-z])"
)
"""In the name of a variable, the word that announces a host.  The variable of its port has PORT there."""
NO_HOST = re.compile(
    r"(?i)(?<![a-z])v(irtual)?_?host|allowed_hosts|(?<!host_)(?<!host)name$|(user|type|driver|scheme|transport)$"
)
SECRET = re.compile(r"(?i)(pass|password|passwd|pwd|secret|token)$")
PRODUCTS = ("redis", "valkey", "kafka", "rabbitmq", "rabbit", "amqp")


class Address(NamedTuple):
    """One address, as a container would dial it."""

    variable: str
    host: str
    port: int | None = None  # None if the client uses its default
    scheme: str = ""
    has_room_for_port: bool = True


PortFinder = Callable[[Address], str | None]
"""Returns the port of this machine at which an address is reached, or None if the address must stay as it is."""


def rewritten(variables: Mapping[str, str], find_port: PortFinder) -> dict[str, str]:
    """Return the new values of those variables that change."""
    result: dict[str, str] = {}
    for name, value in variables.items():
        if SECRET.search(name):
            continue
        if _is_bare_host(name, value):
            new = _with_bare_host(name, variables, find_port)
        elif HOST_FIELD.search(value):
            new = {name: _with_fields(name, value, find_port)}
        else:
            new = {name: _with_addresses(name, value, find_port)}
        result |= {each: text for each, text in new.items() if text != variables[each]}
    return result


def _is_bare_host(name: str, value: str) -> bool:
    """Return whether a variable begins with a host that has no port."""
    if not re.fullmatch(r"[\w.-]+(,[^:]*)?", value) or NO_HOST.search(name):
        return False
    if name.lower().endswith("broker") and value in PRODUCTS:  # MESSAGE_BROKER=kafka chooses a driver
        return value in name.lower()
    return bool(HOST_WORD.search(name)) or "connectionstring" in name.lower().replace("_", "")


def _with_bare_host(name: str, variables: Mapping[str, str], find_port: PortFinder) -> dict[str, str]:
    """Return the new values of a variable with a host or a list of hosts, and of the variable with its port."""
    hosts = variables[name].split(",")
    port_name = _port_variable(name, variables)
    written = int(variables[port_name]) if port_name else None

    # A port that several hosts share cannot change.
    users = [each for each in variables if port_name and _port_variable(each, variables) == port_name]
    values = {variables[each] for each in users if _is_bare_host(each, variables[each])}
    if port_name and len(hosts) == 1 and len(values) == 1:
        port = find_port(Address(name, hosts[0], written))
        return {name: LOOPBACK, port_name: port} if port else {}
    new = [LOOPBACK if find_port(Address(name, host, written, has_room_for_port=False)) else host for host in hosts]
    return {name: ",".join(new)}


def _port_variable(name: str, variables: Mapping[str, str]) -> str | None:
    """Return the variable that has the port for the host in the variable `name`, as REDIS_PORT has for REDIS_HOST."""
    guesses = [f"{name}_port"]
    for word in HOST_WORD.finditer(name):
        guesses += [name[: word.start()] + port + name[word.end() :] for port in ("port", "port_number")]
    guesses = [guess.lower() for guess in guesses]
    for other, value in variables.items():
        if other.lower() in guesses and re.fullmatch(r"[0-9]{1,5}", value):
            return other
    return None


def _with_fields(name: str, value: str, find_port: PortFinder) -> str:
    """Return a connection string with new fields for the host and the port."""
    host_field = HOST_FIELD.search(value)
    port_field = PORT_FIELD.search(value)
    assert host_field
    written = int(port_field[2]) if port_field else None
    port = find_port(Address(name, host_field[2], written, has_room_for_port=bool(port_field)))
    if not port:
        return value
    value = HOST_FIELD.sub(rf"\g<1>{LOOPBACK}", value, count=1)
    return PORT_FIELD.sub(rf"\g<1>{port}", value, count=1)


def _with_addresses(name: str, value: str, find_port: PortFinder) -> str:
    """Return a text with a new address in each URL and each `host:port`."""

    def new_address(text: str, scheme: str) -> str:
        host, _, written = text.partition(":")
        port = find_port(Address(name, host, int(written) if written else None, scheme))
        return f"{LOOPBACK}:{port}" if port else text

    def replace(found: re.Match[str]) -> str:
        if found["pair"]:
            return new_address(found["pair"], "")
        scheme = found["scheme"].lower().partition("+")[0]
        return found["before"] + ",".join(new_address(each, scheme) for each in found["hosts"].split(","))

    return ADDRESSES.sub(replace, value)
