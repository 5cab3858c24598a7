"""The variables of Kafka's container images, as properties.  `mini kafka start --image-variables` reads them.

    KAFKA_NUM_PARTITIONS=3                  num.partitions=3     the images of Apache and Confluent
    KAFKA_CFG_NUM_PARTITIONS=3              num.partitions=3     Bitnami's image
    KAFKA_SSL_KEY_CREDENTIALS=key.txt       ssl.key.password     is the text of /etc/kafka/secrets/key.txt
    KAFKA_CLIENT_USERS=ann                  is a user of PLAIN and SCRAM, as in Bitnami's image: see bitnami.py
    KAFKA_HEAP_OPTS=-Xmx1G                  is no property, and is ignored with a warning
    KAFKA_TLS_MODE=strict                   is no property, but asks for TLS or a login (a protection), so it is refused

It takes a flag, because applications have variables such as KAFKA_LISTENERS of their own.  A value may be a password, so
errors and warnings show only the names.

So that one start reports all mistakes, `with refusals:` collects a SettingError and goes on (refusals.py).

Source: the start scripts of the images apache/kafka, confluentinc/cp-kafka and bitnami/kafka.
"""

import logging
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import PurePosixPath

from minikafka.settings import bitnami
from minikafka.settings.addresses import PROTOCOL_MAP
from minikafka.settings.block import Block
from minikafka.settings.listener_settings import dotted, overridden
from minikafka.settings.refusals import AT_ONCE, Collector, refusal_at
from minikafka.settings.security_options import JAAS_FILE, PROTOCOLS
from serving.config import Given, SettingError, Table

logger = logging.getLogger("minikafka")

FLAG = "--image-variables"
VARIABLE = re.compile(r"KAFKA_[\w-]+|CLUSTER_ID")
SECRETS = PurePosixPath("/etc/kafka/secrets")
SEPARATORS = {"_": ".", "__": "_", "___": "-"}  # in a variable, and in its property

RENAMED = {
    "kraft.cluster.id": "cluster.id",
    "ssl.keystore.filename": "ssl.keystore.location",
    "ssl.truststore.filename": "ssl.truststore.location",
    "ssl.key.credentials": "ssl.key.password",
    "ssl.keystore.credentials": "ssl.keystore.password",
    "ssl.truststore.credentials": "ssl.truststore.password",
}
"""The images' own names for properties.  A `filename` is a file in SECRETS, and `credentials` are the text of one."""

PROTECTS = re.compile(r"ssl|tls|sasl|jaas|security|auth|password|users?\b|credential|store|certificate")
TURNED_OFF = ("", "false", "no", "none", "plaintext")
JAAS_OPTION = re.compile(rf"""-D{re.escape(JAAS_FILE)}=+["']?([^\s"']+)""")

# Names that Kafka's listeners ignore too, each with the protection that a user who sets it expects.  Such a variable
# refuses the start if a listener for clients lacks that protection.  Otherwise it causes only a warning.
_NO_PROTECTION = ""
_NAMED_BY_VALUE = "{value}"  # as in KAFKA_SECURITY_PROTOCOL=SSL
IGNORED_BY_KAFKA = {
    r"zookeeper\..*": _NO_PROTECTION,
    r"(.*\.)?security\.protocol": _NAMED_BY_VALUE,
    r"sasl\.(mechanisms?|username|password)|(client|producer|consumer|confluent\.metrics\.reporter)\.sasl\..*": "SASL",
    r"(producer|consumer|confluent\.metrics\.reporter)\.ssl\..*": "SSL",
}

# All other names that ask for a protection refuse the start.  The first row that matches tells the user what is missing.
MISSING = {
    r"tls\.type|tls\.truststore\.file|certificate\.password": (
        "minikafka does not look for the stores of Bitnami's image, and reads no JKS: name stores in PEM or PKCS12 with "
        "KAFKA_CFG_SSL_KEYSTORE_LOCATION, KAFKA_CFG_SSL_TRUSTSTORE_LOCATION and their _PASSWORD, and leave this out"
    ),
    r".*(users?|passwords?|mechanisms|auth)\.file": "minikafka reads no variable from a file: set the one without _FILE",
    r".*": "seems to ask for a login or TLS, but is no property: use Kafka's ssl.* and sasl.*, or leave it out",
}


def image_variables(
    environment: Mapping[str, str], read: Callable[[str], str], refusals: Collector = AT_ONCE
) -> Iterator[Given]:
    """Yield a setting for each variable of the images, including those that name no property.  Raises SettingError.

    read    returns the text of a file; raises OSError or ValueError
    """
    for variable in variables_of(environment):
        name = property_of(variable)
        value = environment[variable]
        if name in RENAMED and name.endswith(".filename") and value:
            value = str(SECRETS / value)
        elif name in RENAMED and name.endswith(".credentials") and value:
            with refusals:
                value = text_of(str(SECRETS / value), variable, read).rstrip("\n")
        elif name.endswith("opts"):  # among the options for Java, only the JAAS file counts
            option = JAAS_OPTION.search(value)
            if option:
                name = JAAS_FILE
                (value,) = option.groups()
        # An empty variable counts as unset, but an empty ssl.endpoint.identification.algorithm turns a check off.
        if value or name.endswith("identification.algorithm"):
            yield Given(name=RENAMED.get(name, name), words=[value], where=variable)


def variables_of(environment: Mapping[str, str]) -> list[str]:
    """Return the names of the images' variables.  Bitnami's come last, so that they win."""
    return sorted(filter(VARIABLE.fullmatch, environment), key=lambda name: (name.startswith("KAFKA_CFG_"), name))


def property_of(variable: str) -> str:
    """Return the property that a variable names.  One underscore is a dot, two are an underscore, and three a dash."""
    name = variable.removeprefix("KAFKA_").removeprefix("CFG_").lower()
    return re.sub("_{1,3}", lambda underscores: SEPARATORS[underscores.group()], name)


def text_of(path: str, variable: str, read: Callable[[str], str]) -> str:
    """Return the text of a file that a variable names.  Raises SettingError."""
    try:
        return read(path)
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is not text"
        raise refusal_at(variable, f"cannot read the file that it names: {reason}") from None


def completed(
    from_files: list[Given],
    variables: list[Given],
    table: Table,
    exists: Callable[[str], bool] = lambda path: False,
    refusals: Collector = AT_ONCE,
) -> list[Given]:
    """Return the settings of the `variables`, and those that the images derive from them.

    Raises SettingError if one asks for a protection and would have no effect.  `exists` tells whether a file is there.
    """
    given = {dotted(each.name): each for each in from_files + variables}  # `dotted` unifies the spellings of a name
    defaults = _default_listeners(given)
    listeners = _listeners_described_by([*defaults, *given.values()])
    accepted = _accepted_variables(variables, table, listeners, refusals)

    if bitnami.is_for_bitnami(variables):
        with refusals:
            _refuse_unread_file(from_files, listeners, exists)
        defaults += _bitnami_defaults(variables, listeners, exists, refusals)
    settings = [default for default in defaults if dotted(default.name) not in given] + accepted

    expects_zookeeper = "zookeeper.connect" in given and "process.roles" not in given
    if expects_zookeeper:
        by_name = {dotted(each.name): each for each in from_files + settings}
        settings += own_controller(by_name, refusals)
    return settings


def _value_of(setting: Given) -> str:
    """Return the value of a variable or a property, which is not split into words."""
    return setting.words[0]


def _default_listeners(given: Mapping[str, Given]) -> list[Given]:
    """Return the images' default for `listeners`, if there is one: all addresses, at the advertised ports."""
    advertised = given.get("advertised.listeners")
    if advertised is None:
        return []
    listeners = re.sub(r"://[^,]*:", "://0.0.0.0:", _value_of(advertised))
    return [Given("listeners", [listeners], advertised.where)]


def _listeners_described_by(settings: list[Given]) -> Block:
    """Return a view of the settings that tells which listeners there are, and how each is protected."""
    return Block({each.name: " ".join(each.words) for each in settings})


def _refuse_unread_file(from_files: list[Given], listeners: Block, exists: Callable[[str], bool]) -> None:
    """Raise SettingError if a server.properties is mounted for Bitnami's image, but no setting came from a file."""
    file = bitnami.mounted(listeners, "server.properties")
    if not from_files and exists(file):
        raise refusal_at(file, "Bitnami's image would read this file: name it after `mini kafka start`")


def _bitnami_defaults(
    variables: list[Given], listeners: Block, exists: Callable[[str], bool], refusals: Collector
) -> list[Given]:
    """Return the settings for TLS and for logins that Bitnami's image derives from its own variables."""
    defaults: list[Given] = []
    with refusals:
        defaults += bitnami.tls_settings(listeners, variables)
    with refusals:
        defaults += bitnami.login_settings(listeners, variables, exists)
    return defaults


def _accepted_variables(variables: list[Given], table: Table, listeners: Block, refusals: Collector) -> list[Given]:
    """Return the variables, without the refused ones and those that bitnami.py turns into other settings."""
    accepted = []
    for variable in variables:
        if bitnami.READ_HERE.fullmatch(variable.name):
            continue
        with refusals:
            is_property = table.find(variable.name) or overridden(variable.name)  # for all listeners, or for one
            if not is_property:
                _refuse_if_it_protects(variable, listeners)
            accepted.append(variable)
    return accepted


def _refuse_if_it_protects(unknown: Given, listeners: Block) -> None:
    """Raise SettingError if a variable that is no property could make a user rely on a protection that is not there."""
    name = unknown.name
    value = _value_of(unknown)
    if not PROTECTS.search(name) or value.lower() in TURNED_OFF:
        return

    for pattern, protection in IGNORED_BY_KAFKA.items():
        if re.fullmatch(pattern, name):
            _refuse_if_a_listener_lacks(protection, unknown, listeners)
            return
    for pattern, reason in MISSING.items():
        if re.fullmatch(pattern, name):
            raise refusal_at(unknown.where, reason)


def _refuse_if_a_listener_lacks(protection: str, ignored: Given, listeners: Block) -> None:
    """Raise SettingError if a listener for clients lacks the protection that an ignored variable asks for."""
    if protection == _NO_PROTECTION:
        return
    if protection == _NAMED_BY_VALUE:
        protocol = _value_of(ignored).upper()
        protection = protocol.removesuffix("_PLAINTEXT")  # SASL_PLAINTEXT asks for SASL, which SASL_SSL has too
    unprotected = listeners.open_to_clients(protection)
    if unprotected:
        reason = f"Kafka ignores this name, so it does not protect the listener {unprotected[0]}: use {PROTOCOL_MAP}"
        raise refusal_at(ignored.where, f"{reason}, or leave it out")


def own_controller(given: Mapping[str, Given], refusals: Collector) -> Iterator[Given]:
    """Yield the settings that replace ZooKeeper by a controller in this process.  Raises SettingError."""
    where = given["zookeeper.connect"].where
    with refusals:
        _refuse_larger_cluster(given.get("broker.id"), where)
        logger.warning(
            "%s: minikafka has no ZooKeeper, so this broker is its own controller, and a cluster of one.  "
            "Other brokers do not join it: for that, set process.roles and controller.quorum.voters on all",
            where,
        )

    # The controller needs a listener, and that needs a protocol.  The default of `listeners` has such a listener already.
    if "listeners" in given:
        yield _with_item(given["listeners"], "CONTROLLER://127.0.0.1:0")
    if "listeners" in given or PROTOCOL_MAP in given:
        default_map = ",".join(f"{protocol}:{protocol}" for protocol in PROTOCOLS)
        protocol_map = given.get(PROTOCOL_MAP, Given(PROTOCOL_MAP, [default_map], where))
        yield _with_item(protocol_map, "CONTROLLER:PLAINTEXT")


def _refuse_larger_cluster(broker_id: Given | None, where: str) -> None:
    """Raise SettingError if the broker's id shows that it was meant to be one of several."""
    if broker_id is not None and _value_of(broker_id).strip() not in ("0", "1"):
        reason = (
            "minikafka has no ZooKeeper, and only a single broker with the id 0 or 1 runs without it: "
            f"set {broker_id.where} to 1, or for several brokers set process.roles and controller.quorum.voters"
        )
        raise refusal_at(where, reason)


def _with_item(setting: Given, item: str) -> Given:
    """Return the setting with one more item in its comma-separated list."""
    return setting._replace(words=[f"{_value_of(setting)},{item}"])


def without_value(error: SettingError) -> SettingError:
    """Return `error`, but without the value if that came from a variable of the images."""
    return refusal_at(error.where, error.reason) if VARIABLE.fullmatch(error.where) else error
