"""A service of Kafka, as the properties of a node.  minikafka's reader of the images' variables does most of the work.

Each listener moves to the loopback, and is advertised there.  ZooKeeper is dropped: the brokers that shared one get
controllers of their own.
"""

import logging
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from logging.handlers import BufferingHandler
from typing import Any

from lab.compose.images import plain_name, version_of
from lab.compose.network import Network
from lab.compose.service import LOOPBACK, Service
from lab.compose.variables import ComposeError
from minikafka.main import arguments_of, known, refuse_protection_at_end
from minikafka.settings.addresses import LISTENER, PROTOCOL_MAP
from minikafka.settings.block import Block
from minikafka.settings.broker_options import base_option, refuse_if_lacking
from minikafka.settings.image_variables import completed, image_variables, without_value
from minikafka.settings.options import OPTIONS
from minikafka.settings.security_options import JAAS_FILE, PROTOCOLS, without_open_authorizer
from serving.config import Given, SettingError
from serving.readers import read_arguments, read_properties

FOLDERS = ("/mnt/shared/config", "/bitnami/kafka/config", "/opt/bitnami/kafka/config", "/opt/kafka/config")
"""Where the images look for a server.properties."""
OF_THE_CONTAINER = re.compile(
    r"(metadata\.)?log\.dirs?|zookeeper\..*|(advertised\.)?(host\.name|port)|create\.topics.*"
)
PEERS = ("controller.quorum.voters", "controller.quorum.bootstrap.servers")
ZOOKEEPER = "zookeeper.connect"
FIRST_TAG_OF_KAFKA_4 = {"apache": 4, "bitnami": 4, "confluentinc": 8}
"""By the owner of the image.  wurstmeister/kafka has no such tag."""
FIRST_GENERATED_ID = 1001
"""ZooKeeper gives a broker without an id one above reserved.broker.max.id."""
_TLS_OR_SASL = (
    r"(advertised\.)?listeners=.*(SSL|SASL_PLAINTEXT)://.*",
    r"(listener\.security\.protocol\.map|security\.inter\.broker\.protocol)=.*(SSL|SASL_PLAINTEXT) *(,.*)?",
    r"(.*\.)?(sasl|ssl\.keystore)\..*=.+",
)
"""The lines of a properties file that protect a listener, or that give it users or a key."""
_STOCK_PROTOCOL = re.compile(r"\b(\w+):\1\b")
"""An entry such as SSL:SSL, which the map of protocols has whether or not a listener uses it."""


def read(service: Service) -> None:
    """Note the properties and the ports of a service.  Raises ComposeError and SettingError."""
    try:
        service.settings = _properties(service)
    except SettingError as error:
        raise without_value(error) from None
    block = _block(service)
    listeners = _listeners(block.get("listeners", f"PLAINTEXT://:{block.get('port', '9092')}"))
    advertised = _listeners(block.get("advertised.listeners"))
    if _has_bitnamis_default_listener(service, listeners):
        service.also_listens[listeners["PLAINTEXT"][1]] = "port"
        listeners["PLAINTEXT"] = "", 9092
    if _is_older_than_kafka_4(service.description["image"]):
        service.notes.append("its image is older than Kafka 4, which mini follows; very old clients are refused")
    if "controller" in block.get("process.roles", "controller") and not block.controllers & listeners.keys():
        listeners[min(block.controllers)] = "", 0 if _zookeeper(service) else 9093

    def suits_clients(name: str) -> tuple[bool, ...]:
        is_local = advertised.get(name, ("", 0))[0] in ("localhost", LOOPBACK)
        is_plain = block.protocols.get(name) == "PLAINTEXT"
        return name not in block.controllers, bool(service.published(listeners[name][1])), is_local, is_plain

    if not listeners:
        raise ComposeError("it has no listeners")
    for_clients = max(listeners, key=suits_clients)
    keys = {name: "port" if name == for_clients else f"{name.lower().replace('-', '_')}_port" for name in listeners}
    service.listens = {keys[name]: port for name, (_, port) in listeners.items()}

    def address(name: str, host: str) -> str:
        return f"{name}://{host if host == 'localhost' else LOOPBACK}:{service.reference(keys[name])}"

    _set(service, "listeners", ",".join(address(name, "") for name in listeners))
    to_advertise = {name: each for name, each in (advertised or listeners).items() if name not in block.controllers}
    for name, (host, port) in to_advertise.items():
        if name not in listeners:
            raise ComposeError(f"it advertises {name}, but has no such listener")
        if port not in (listeners[name][1], service.published(listeners[name][1])):
            service.ignored.append(f"the advertised address {host}:{port}")
    _set(service, "advertised.listeners", ",".join(address(name, host) for name, (host, _) in to_advertise.items()))


def _has_bitnamis_default_listener(service: Service, listeners: dict[str, tuple[str, int]]) -> bool:
    """Return whether a broker listens on 9092 whatever it advertises, as Bitnami's image does if no listener is written."""
    if plain_name(service.description["image"]) != "bitnami/kafka" or list(listeners) != ["PLAINTEXT"]:
        return False
    is_derived = all("ADVERTISED" in each.where for each in service.settings if each.name == "listeners")
    return is_derived and not service.published(listeners["PLAINTEXT"][1])


def _is_older_than_kafka_4(image: str) -> bool:
    owner = plain_name(image).partition("/")[0]
    return owner not in FIRST_TAG_OF_KAFKA_4 or version_of(image)[0] < FIRST_TAG_OF_KAFKA_4[owner]


def table_of(service: Service, network: Network) -> dict[str, Any]:
    """Return the keys of mini.toml that hold the properties and the topics.  Raises ComposeError and SettingError."""
    values = {each.name: each for each in service.settings}
    for name in values.keys() & PEERS:
        text = re.sub(
            r"([^,@\s]+):(\d+)",
            lambda at: f"{LOOPBACK}:{network.reference(service, at[1], at[2])}",
            values[name].words[0],
        )
        values[name] = values[name]._replace(words=[text])
    if _zookeeper(service):
        values |= {
            name: Given(name, [text], ZOOKEEPER) for name, text in _in_place_of_zookeeper(service, network).items()
        }

    settings = []
    for name, each in values.items():
        if OF_THE_CONTAINER.fullmatch(name) or (name == "advertised.listeners" and not each.words[0]):
            continue
        if not OPTIONS.find(name):
            refuse_protection_at_end(each)
        with _warnings([]):
            is_known = bool(list(known([each]))) and name not in ("admin-port", "admin-bind", "ready-file")
        if not is_known:
            service.ignored.append(each.where if each.where in service.environment else name)
        elif name.endswith("store.location") or name == JAAS_FILE:
            settings.append(each._replace(words=[service.mounts.on_this_machine(each.words[0])]))
        else:
            settings.append(each)
    service.check(OPTIONS, settings)
    topics = _topics(service, len(_brokers_beside(service, network)))
    return {"settings": {each.name: each.words[0] for each in settings}} | ({"topics": topics} if topics else {})


def _properties(service: Service) -> list[Given]:
    """Return the properties of the mounted file, then those of the variables, then those of the command."""
    mounts = service.mounts
    with _warnings(service.notes):
        arguments = read_arguments(arguments_of(service.arguments()))
        folders = filter(None, (service.environment.get("KAFKA_MOUNTED_CONF_DIR"), *FOLDERS))
        usual = filter(mounts.exists, (f"{folder}/server.properties" for folder in folders))
        path = arguments.config_file or next(usual, None)
        lines = list(read_properties(mounts.text(path), path)) if path else []
        variables = list(image_variables(service.environment, mounts.text))
        roles = Given("process.roles", [""], "")  # with it, `completed` leaves ZooKeeper to us
        lines += completed([roles, *lines], variables, OPTIONS, mounts.exists) + arguments.given
        return [each._replace(words=[" ".join(each.words).strip()]) for each in without_open_authorizer(lines)]


def protection_in_script_files(service: Service) -> str | None:
    """Return the name of a property in the files of a service's script that asks for a protection, or None.

    The lines are judged one by one, because the file as a whole may be invalid.
    """
    lines: list[Given] = []
    for path in service.script_files:
        with suppress(ComposeError):  # it is no readable file
            lines += read_properties(service.mounts.text(path), path)
    with _warnings([]):
        lines = without_open_authorizer(lines)
    return next((line.name for line in lines if _is_lacking(line) or _is_tls_or_sasl(line)), None)


def _is_lacking(line: Given) -> bool:
    """Return whether a line turns on a protection that minikafka lacks, at all or for a single listener."""
    option = base_option(OPTIONS, line.name)
    if option is None or not (option.lacking or line.name.endswith(".max.connections")):
        return False
    try:
        refuse_if_lacking(OPTIONS, line.name, line.words[0])
    except ValueError:  # the value is not the default, and may be a placeholder
        return True
    return False


def _is_tls_or_sasl(line: Given) -> bool:
    value = _STOCK_PROTOCOL.sub("", line.words[0])
    return any(re.fullmatch(pattern, f"{line.name}={value}", re.IGNORECASE) for pattern in _TLS_OR_SASL)


def _block(service: Service) -> Block:
    return Block({each.name: each.words[0] for each in service.settings})


def _set(service: Service, name: str, value: str) -> None:
    service.settings.append(Given(name, [value], name))


def _listeners(text: str) -> dict[str, tuple[str, int]]:
    """Return the host and the port of each listener in a list."""
    found = {}
    for each in filter(None, map(str.strip, text.split(","))):
        if not (match := LISTENER.fullmatch(each)):
            raise ComposeError(f"cannot read the listener {each!r}: expected NAME://host:port")
        found[match[1].upper()] = match[2] or match[3] or "", int(match[4])
    return found


def _zookeeper(service: Service) -> tuple[set[str], str] | None:
    """Return the hosts of the ZooKeeper that a broker uses and its path there, or None if it uses none."""
    block = _block(service)
    if service.kind != "kafka" or block.get("process.roles") or not block.get(ZOOKEEPER):
        return None
    hosts, _, path = block.get(ZOOKEEPER).lower().partition("/")
    return {each.strip().partition(":")[0] for each in hosts.split(",")}, path


def _ensemble(broker: Service, network: Network) -> set[tuple[str | None, str]]:
    """Return each service of a broker's ZooKeeper, with the broker's path there.  A host that is no service is None."""
    names = dict(network.names)
    for name, description in network.descriptions.items():
        if plain_name(description.get("image", "")).endswith("zookeeper"):
            names |= dict.fromkeys(network.this_machine, name)  # by `network_mode: host`, or by its published port
    hosts, path = _zookeeper(broker) or (set(), "")
    return {(names.get(host), path) for host in hosts}


def _brokers_beside(service: Service, network: Network) -> list[Service]:
    """Return the brokers that share the ZooKeeper of this one, including it.  Without ZooKeeper, return all brokers."""
    brokers = [each for each in network.services.values() if each.kind == "kafka"]
    ensemble = _ensemble(service, network)
    return [each for each in brokers if not ensemble or _ensemble(each, network) & ensemble]


def _in_place_of_zookeeper(service: Service, network: Network) -> dict[str, str]:
    """Return the properties that make one cluster of all brokers that share this broker's ZooKeeper."""
    if any(name is None for name, _ in _ensemble(service, network)):
        raise ComposeError(f"its peer {_block(service).get(ZOOKEEPER)} is no service of the file")
    brokers = _brokers_beside(service, network)
    ids = {}
    for generated, broker in enumerate(brokers, FIRST_GENERATED_ID):
        written = _block(broker).get("broker.id", "-1")
        ids[broker.name] = str(generated) if written == "-1" else written
    block = _block(service)
    usual_map = ",".join(f"{each}:{each}" for each in PROTOCOLS)
    return {
        "process.roles": "broker,controller",
        "node.id": ids[service.name],
        "broker.id": ids[service.name],
        "controller.quorum.voters": ",".join(
            f"{ids[each.name]}@{LOOPBACK}:{each.reference('controller_port')}" for each in brokers
        ),
        PROTOCOL_MAP: f"{block.get(PROTOCOL_MAP, usual_map)},CONTROLLER:PLAINTEXT",
    }


def _topics(service: Service, brokers: int) -> dict[str, Any]:
    """Return the topics of KAFKA_CREATE_TOPICS, in which wurstmeister/kafka takes name:partitions:replicas:policy."""
    topics: dict[str, Any] = {}
    separator = service.environment.get("KAFKA_CREATE_TOPICS_SEPARATOR") or ","
    for entry in filter(None, map(str.strip, service.environment.get("KAFKA_CREATE_TOPICS", "").split(separator))):
        if not (match := re.fullmatch(r"([\w.-]+):(\d+):(\d+)(?::(.+))?", entry)):
            raise ComposeError(f"KAFKA_CREATE_TOPICS: expected name:partitions:replicas, and not {entry!r}")
        if int(match[3]) > brokers:
            service.notes.append(
                f"the topic {match[1]} is not created, because it has more replicas than there are brokers"
            )
            continue
        topics[match[1]] = {"partitions": int(match[2]), "replicas": int(match[3])}
        topics[match[1]] |= {"settings": {"cleanup.policy": match[4]}} if match[4] else {}
    return topics


@contextmanager
def _warnings(notes: list[str]) -> Iterator[None]:
    """Add to `notes` what minikafka's readers would log."""
    logger = logging.getLogger("minikafka")
    handler = BufferingHandler(capacity=10_000)
    logger.addHandler(handler)
    try:
        yield
    finally:
        logger.removeHandler(handler)
        notes += [record.getMessage() for record in handler.buffer]
