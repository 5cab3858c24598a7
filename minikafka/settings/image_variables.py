"""The variables of Kafka's container images, as properties.  `mini kafka start --image-variables` reads them.

    KAFKA_NUM_PARTITIONS=3                  num.partitions=3     the images of Apache and Confluent
    KAFKA_CFG_NUM_PARTITIONS=3              num.partitions=3     Bitnami's image
    KAFKA_SSL_KEY_CREDENTIALS=key.txt       ssl.key.password     is the text of /etc/kafka/secrets/key.txt
    KAFKA_HEAP_OPTS=-Xmx1G                  is no property, and is passed over with a warning
    KAFKA_TLS_MODE=strict                   is no property, but asks for a protection, so it refuses the start

It takes a flag, because applications have variables such as KAFKA_LISTENERS of their own.  A value may be a password, so
errors and warnings show only the names.

Source: the start scripts of the images apache/kafka, confluentinc/cp-kafka and bitnami/kafka.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import PurePosixPath

from serving.config import Given, SettingError, Table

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

PROTECTS = re.compile(
    r"ssl|tls|sasl|jaas|security|auth(?!orizer\.logger)|password|users?\b|credential|store|certificate"
)
TURNED_OFF = ("", "false", "no", "none", "plaintext")
OF_A_MECHANISM = re.compile(r"(.+?)\.(plain|gssapi|oauthbearer|scram\W+sha\W+\d+)")


def image_variables(environment: Mapping[str, str], table: Table, read: Callable[[str], str]) -> Iterator[Given]:
    """Yield a setting for each variable of the images, including those that name no property.

    read    returns the text of a file; raises OSError or ValueError

    Raises SettingError for a variable that asks for a protection and would have no effect.
    """
    for variable in variables_of(environment):
        name, value = property_of(variable, table), environment[variable]
        if name.endswith(".filename") and name in RENAMED:
            value = str(SECRETS / value)
        elif name.endswith(".credentials") and name in RENAMED:
            value = text_of(str(SECRETS / value), variable, read).rstrip("\n")
        name = RENAMED.get(name, name)
        asks = (PROTECTS.search(name) and value.lower() not in TURNED_OFF) or "java.security.auth.login" in value
        if asks and not is_property(name, table):
            reason = "seems to ask for a login or TLS, but is no property of Kafka: set the properties, or leave it out"
            raise SettingError("", "", variable, reason)
        # An empty variable counts as unset, but an empty ssl.endpoint.identification.algorithm turns a check off.
        if value or PROTECTS.search(name):
            yield Given(name, [value], variable)


def variables_of(environment: Mapping[str, str]) -> list[str]:
    """Return the names of the images' variables.  Bitnami's come last, so that they win."""
    return sorted(filter(VARIABLE.fullmatch, environment), key=lambda name: (name.startswith("KAFKA_CFG_"), name))


def property_of(variable: str, table: Table) -> str:
    """Return the property that a variable names.  One underscore is a dot, two are an underscore, and three a dash."""
    name = variable.removeprefix("KAFKA_").removeprefix("CFG_").lower()
    name = re.sub("_{1,3}", lambda found: "._-"[len(found[0]) - 1], name)
    # People write one underscore in the name of a listener or a mechanism too.  The property at the end shows where it ends.
    if (rest := name.removeprefix("listener.name.")) != name:
        for dot in re.finditer(r"\.", rest):
            listener, setting = rest[: dot.start()], rest[dot.end() :]
            if table.find(setting):
                if found := OF_A_MECHANISM.fullmatch(listener):
                    listener, setting = found[1], f"{found[2].replace('.', '-')}.{setting}"
                return f"listener.name.{listener.replace('.', '_')}.{setting}"
    return name


def is_property(name: str, table: Table) -> bool:
    """Return whether `name` is a property, perhaps with the prefix of a listener and of a mechanism."""
    for_one = re.fullmatch(r"listener\.name\.[^.]+\.(?:[^.]+\.(?=sasl\.|connections\.))?(.+)", name)
    return table.find(for_one[1] if for_one else name) is not None


def text_of(path: str, variable: str, read: Callable[[str], str]) -> str:
    """Return the text of a file that a variable names.  Raises SettingError."""
    try:
        return read(path)
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is not text"
        raise SettingError("", "", variable, f"cannot read the file that it names: {reason}") from None


def completed(settings: list[Given]) -> list[Given]:
    """Return `settings` with what the images derive from them.  Raises SettingError if they are for ZooKeeper."""
    given = {each.name: each for each in settings}
    if "zookeeper.connect" in given and "process.roles" not in given:
        reason = "Kafka 4 has no ZooKeeper: set KAFKA_PROCESS_ROLES=broker,controller, and add a CONTROLLER listener"
        raise SettingError("", "", given["zookeeper.connect"].where, reason)
    if "listeners" not in given and (advertised := given.get("advertised.listeners")):
        everywhere = re.sub(r"://[^,]*:", "://0.0.0.0:", advertised.words[0])
        return [*settings, Given("listeners", [everywhere], advertised.where)]
    return settings


def without_value(error: SettingError) -> SettingError:
    """Return `error`, but without the value if that came from a variable of the images."""
    return SettingError("", "", error.where, error.reason) if VARIABLE.fullmatch(error.where) else error
