"""The variables of Kafka's container images, as properties.  `mini kafka start --image-variables` reads them.

    KAFKA_NUM_PARTITIONS=3                  num.partitions=3     the images of Apache and Confluent
    KAFKA_CFG_NUM_PARTITIONS=3              num.partitions=3     Bitnami's image
    KAFKA_SSL_KEY_CREDENTIALS=key.txt       ssl.key.password     is the text of /etc/kafka/secrets/key.txt
    KAFKA_CLIENT_USERS=ann                  is a user of PLAIN and SCRAM, as in Bitnami's image
    KAFKA_HEAP_OPTS=-Xmx1G                  is no property, and is passed over with a warning
    KAFKA_TLS_MODE=strict                   is no property, but asks for a protection, so it refuses the start

It takes a flag, because applications have variables such as KAFKA_LISTENERS of their own.  A value may be a password, so
errors and warnings show only the names.

Source: the start scripts of the images apache/kafka, confluentinc/cp-kafka and bitnami/kafka.
"""

import logging
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import PurePosixPath

from minikafka.addresses import PROTOCOL_MAP
from minikafka.security.jaas import PLAIN_MODULE
from minikafka.security.plain import PLAIN
from minikafka.security.scram import SCRAMS
from minikafka.settings.listener_settings import overridden
from minikafka.settings.security_options import JAAS_FILE
from serving.config import Given, SettingError, Table

logger = logging.getLogger("minikafka")

FLAG = "--image-variables"
VARIABLE = re.compile(r"KAFKA_[\w-]+|CLUSTER_ID")
SECRETS = PurePosixPath("/etc/kafka/secrets")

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
BITNAMI_LOGINS = re.compile(r"client\.(users|passwords)|(inter\.broker|controller)\.(user|password)")


def image_variables(environment: Mapping[str, str], read: Callable[[str], str]) -> Iterator[Given]:
    """Yield a setting for each variable of the images, including those that name no property.  Raises SettingError.

    read    returns the text of a file; raises OSError or ValueError
    """
    for variable in variables_of(environment):
        name, value = property_of(variable), environment[variable]
        if name in RENAMED and name.endswith(".filename") and value:
            value = str(SECRETS / value)
        elif name in RENAMED and name.endswith(".credentials") and value:
            value = text_of(str(SECRETS / value), variable, read).rstrip("\n")
        elif name.endswith("opts") and (option := JAAS_OPTION.search(value)):
            name, value = JAAS_FILE, option[1]
        # An empty variable counts as unset, but an empty ssl.endpoint.identification.algorithm turns a check off.
        if value or name.endswith("identification.algorithm"):
            yield Given(RENAMED.get(name, name), [value], variable)


def variables_of(environment: Mapping[str, str]) -> list[str]:
    """Return the names of the images' variables.  Bitnami's come last, so that they win."""
    return sorted(filter(VARIABLE.fullmatch, environment), key=lambda name: (name.startswith("KAFKA_CFG_"), name))


def property_of(variable: str) -> str:
    """Return the property that a variable names.  One underscore is a dot, two are an underscore, and three a dash."""
    name = variable.removeprefix("KAFKA_").removeprefix("CFG_").lower()
    return re.sub("_{1,3}", lambda found: "._-"[len(found[0]) - 1], name)


def text_of(path: str, variable: str, read: Callable[[str], str]) -> str:
    """Return the text of a file that a variable names.  Raises SettingError."""
    try:
        return read(path)
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is not text"
        raise SettingError("", "", variable, f"cannot read the file that it names: {reason}") from None


def completed(from_files: list[Given], variables: list[Given], table: Table) -> list[Given]:
    """Return the settings of the `variables`, and those that the images derive from them.

    Raises SettingError if one asks for a protection and would have no effect.
    """
    given = {each.name: each for each in from_files + variables}
    settings = [each for each in variables if not BITNAMI_LOGINS.fullmatch(each.name)]
    for each in settings:
        is_property = table.find(each.name) or overridden(each.name)
        if not is_property and PROTECTS.search(each.name) and each.words[0].lower() not in TURNED_OFF:
            reason = (
                "seems to ask for a login or TLS, but is no property: use Kafka's ssl.* and sasl.*, or leave it out"
            )
            raise SettingError("", "", each.where, reason)

    derived = []
    if advertised := given.get("advertised.listeners"):
        derived.append(Given("listeners", [re.sub(r"://[^,]*:", "://0.0.0.0:", advertised.words[0])], advertised.where))
    if logins := [each for each in variables if each not in settings]:
        derived += bitnami_logins({each.name: each.words[0] for each in [*derived, *given.values()]}, logins[0].where)
    settings = [each for each in derived if each.name not in given] + settings
    if "zookeeper.connect" in given and "process.roles" not in given:
        settings += own_controller({each.name: each for each in from_files + settings})
    return settings


def own_controller(given: Mapping[str, Given]) -> Iterator[Given]:
    """Yield the settings that replace ZooKeeper by a controller in this process.  Raises SettingError.

    Such a broker is a cluster of its own.  An id above 1 shows that a larger cluster was meant, so it is refused.
    """
    where = given["zookeeper.connect"].where
    if "broker.id" in given and given["broker.id"].words[0].strip() not in ("0", "1"):
        reason = "only a single broker with the id 0 or 1 runs without ZooKeeper: set process.roles and the controllers"
        raise SettingError("", "", where, reason)
    logger.warning("%s: Kafka 4 has no ZooKeeper, so this broker is its own controller, and a cluster of one", where)
    for name, more in (("listeners", "CONTROLLER://127.0.0.1:0"), (PROTOCOL_MAP, "CONTROLLER:PLAINTEXT")):
        if name in given:
            yield given[name]._replace(words=[f"{given[name].words[0]},{more}"])


def bitnami_logins(values: Mapping[str, str], where: str) -> Iterator[Given]:
    """Yield the properties for KAFKA_CLIENT_USERS and its like.  Raises SettingError.

    The image has a default password for brokers and controllers.  Here they log in as the first client instead.
    """

    def listed(name: str, default: str = "") -> list[str]:
        return re.findall(r"[^,;\s]+", values.get(name, default))

    def login(name: str, default_user: str) -> dict[str, str]:
        password = values.get(f"{name}.password")
        return {values.get(f"{name}.user", default_user): password} if password else dict(clients[:1])

    # Find the users, and the listeners that ask for a login.
    passwords = listed("client.passwords")
    if len(names := listed("client.users", "user" if passwords else "")) != len(passwords):
        raise SettingError("", "", where, "KAFKA_CLIENT_PASSWORDS needs one password for each of KAFKA_CLIENT_USERS")
    clients = list(zip(names, passwords, strict=True))
    of_brokers, of_controllers = login("inter.broker", "user"), login("controller", "controller_user")
    users = [*clients, *of_brokers.items()]
    if len(dict(users)) != len(set(users)):
        raise SettingError("", "", where, "a user of clients is also the user of brokers, but with another password")
    if any(re.search(r'["\\]', name + password) for name, password in [*users, *of_controllers.items()]):
        raise SettingError("", "", where, "names and passwords cannot have quotation marks or backslashes here")
    protocols = dict(each.upper().partition(":")[::2] for each in listed(PROTOCOL_MAP))
    listeners = {each.upper().partition(":")[0] for each in listed("listeners")}
    controllers = {each.upper() for each in listed("controller.listener.names", "CONTROLLER")}
    if not (
        asking := [name for name in sorted(listeners | controllers) if protocols.get(name, name).startswith("SASL_")]
    ):
        raise SettingError("", "", where, "no listener asks for a login: give one SASL_PLAINTEXT or SASL_SSL")

    # PLAIN has its users in the JAAS text of each listener, and SCRAM gets them when the cluster is founded.
    yield Given("sasl.enabled.mechanisms", [",".join([PLAIN, *SCRAMS])], where)
    for name in asking:
        own, accepted = (of_controllers, of_controllers) if name in controllers else (of_brokers, dict(users))
        options = [f'username="{user}" password="{password}"' for user, password in own.items()]
        options += [f'"user_{user}"="{password}"' for user, password in accepted.items()]
        yield Given(f"listener.name.{name}.sasl.jaas.config", [f"{PLAIN_MODULE} required {' '.join(options)};"], where)
    scram = [
        f'{kind}=[name="{user}",password="{password}"]' for kind in SCRAMS for user, password in dict(users).items()
    ]
    yield Given("mini.add.scram", [" ".join(scram)], where)


def without_value(error: SettingError) -> SettingError:
    """Return `error`, but without the value if that came from a variable of the images."""
    return SettingError("", "", error.where, error.reason) if VARIABLE.fullmatch(error.where) else error
