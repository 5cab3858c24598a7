"""A service of RabbitMQ, as the settings of rabbitmq.conf.  minirabbit's own readers get the container's files and variables.

Source: https://www.rabbitmq.com/docs/configure; `rabbitmq-env.sh` of Bitnami.
"""

import re
from typing import Any, cast

from durable.disk import Disk
from lab.compose.images import version_of
from lab.compose.network import Network
from lab.compose.service import LOOPBACK, YES, Service
from lab.compose.variables import ComposeError
from minirabbit.definitions.deprecated import DENIED_SINCE_4_3
from minirabbit.settings.environment import config_files, with_variables
from minirabbit.settings.options import OPTIONS
from serving.config import Given
from serving.readers import read_rabbitmq_conf

USUAL_FILES = {
    "RABBITMQ_CONFIG_FILE": "rabbitmq",
    "RABBITMQ_CONFIG_FILES": "conf.d/*.conf",
    "RABBITMQ_ADVANCED_CONFIG_FILE": "advanced.config",
    "RABBITMQ_CONF_ENV_FILE": "rabbitmq-env.conf",
}
"""What RabbitMQ reads in its folder, unless a variable names another place."""
BITNAMI = {
    "RABBITMQ_USERNAME": ("default_user", "user"),
    "RABBITMQ_PASSWORD": ("default_pass", "bitnami"),
    "RABBITMQ_VHOST": ("default_vhost", "/"),
    "RABBITMQ_NODE_PORT_NUMBER": ("listeners.tcp.default", "5672"),
    "RABBITMQ_MANAGEMENT_PORT_NUMBER": ("management.tcp.port", "15672"),
}
"""The setting and the default of each of Bitnami's variables."""
BITNAMI_FILE = "/bitnami/rabbitmq/conf/custom.conf"

PORTS = {
    r"listeners\.tcp\..+": "port",
    r"listeners\.ssl\..+": "tls_port",
    r"management\.(tcp|listener)\.port": "management_port",
    r"prometheus\.tcp\.port": "prometheus_port",
}
"""The settings that name a port, and its key in mini.toml."""
OF_THE_CONTAINER = re.compile(r"(management|prometheus)\.(tcp|listener)\.ip|log\.(console|file|dir)|dir|ready-file")
NOT_SERVED = re.compile(r"(management|prometheus)\.ssl\..*")
FILES = re.compile(r"load_definitions|ssl_options\.\w+file")
NO_CLUSTER = "a cluster is not formed from a compose file: use [rabbit-cluster] in a mini.toml"
REFUSED = {
    r"cluster_formation\..*(nodes|backend).*|environment\.RABBITMQ_CLUSTER_NODE_NAME": NO_CLUSTER,
    r"environment\.RABBITMQ_(LDAP_SERVERS?|HASHED_PASSWORD)": "this way to authenticate is not read here",
    r"listeners\.tcp": "it has no port without TLS, and the lab would open one",
}


def read(service: Service) -> None:
    """Note the settings and the ports of a service.  Raises ComposeError and SettingError."""
    if service.arguments():
        service.ignored.append("the arguments of its command")  # they may have a password
    disk = cast(Disk, service.mounts)
    folder = "/etc/rabbitmq"
    variables = dict(service.environment)
    lines = _of_tag(service)
    if service.image.is_bitnami:
        folder = "/opt/bitnami/rabbitmq/etc/rabbitmq"
        variables = service.bitnami_variables()
        lines += _of_bitnami(variables)
    port = variables.pop("RABBITMQ_NODE_PORT", "") or "5672"
    usual = {name: f"{folder}/{file}" for name, file in USUAL_FILES.items() if not variables.get(name)}
    variables |= usual
    for path in config_files(disk, BITNAMI_FILE if service.mounts.exists(BITNAMI_FILE) else None, variables):
        lines += read_rabbitmq_conf(service.mounts.text(path), path, service.mounts.include)

    ports = {"port": port, "management_port": "15672", "prometheus_port": "15692"}
    for each in with_variables(disk, lines, variables):
        for pattern, reason in REFUSED.items():
            if re.fullmatch(pattern, each.name):
                raise ComposeError(f"{each.where}: {reason}")
        if key := next((key for pattern, key in PORTS.items() if re.fullmatch(pattern, each.name)), None):
            ports[key] = each.words[0].rpartition(":")[2]
            if ports[key].isdecimal():
                service.also_listens[int(ports[key])] = key
        elif each.name.startswith("environment."):
            if each.where not in usual:
                service.ignored.append(each.where)
        elif NOT_SERVED.fullmatch(each.name):
            site = each.name.partition(".")[0]
            if not any(line.name == f"{site}.tcp.port" for line in lines):
                raise ComposeError(f"{each.where}: {site} has no port without TLS, and the lab would open one")
            service.ignored.append(f"{site}.ssl")
        elif not OF_THE_CONTAINER.fullmatch(each.name):
            service.settings.append(each)
    if not all(port.isdecimal() for port in ports.values()):
        raise ComposeError("one of its ports is not a number, and the lab would open it")
    service.listens = {key: int(port) for key, port in ports.items()}


def table_of(service: Service, network: Network) -> dict[str, Any]:
    """Return the keys of mini.toml that hold the settings.  Raises ComposeError and SettingError."""
    settings = []
    if "tls_port" in service.listens:
        settings.append(
            Given("listeners.ssl.default", [f"{LOOPBACK}:{service.reference('tls_port')}"], "listeners.ssl")
        )
    for each in service.settings:
        if (option := OPTIONS.find(each.name)) and FILES.fullmatch(option.name):
            each = Given(option.name, [service.mounts.on_this_machine(each.words[0])], each.where)
        settings.append(each)
    service.check(OPTIONS, settings)
    return {"settings": {each.name: each.words[0] for each in settings}} if settings else {}


def _of_tag(service: Service) -> list[Given]:
    """Return the settings for the version in the image's tag.  A tag without one, such as `management`, is the latest."""
    image = service.description["image"]
    version = version_of(image)
    if version < (4, 0):
        return []
    if version < (4, 3):
        name = "4.2"
        if version < (4, 2):
            service.notes.append("behaves as RabbitMQ 4.2")
    else:
        name = "4.3" if version == (4, 3) else "4.4"
        service.notes.append(f"behaves as RabbitMQ {name}, which denies {', '.join(DENIED_SINCE_4_3)} by default")
    return [Given("rabbitmq_version", [name], f"the image {image}")]


def _of_bitnami(variables: dict[str, str]) -> list[Given]:
    """Return the settings for Bitnami's variables, and take each one that is used out of `variables`."""
    table = dict(BITNAMI)
    if variables.pop("RABBITMQ_LOAD_DEFINITIONS", "").lower() in YES:
        table["RABBITMQ_DEFINITIONS_FILE"] = "load_definitions", "/app/load_definition.json"
    return [Given(setting, [variables.pop(name, default)], name) for name, (setting, default) in table.items()]
