"""The properties that the start script of Bitnami's image derives.  A property that the user sets wins over them.

    a listener has TLS                 ssl.client.auth=required, or what KAFKA_TLS_CLIENT_AUTH says
    a listener asks for SASL           PLAIN and SCRAM are enabled; for controllers only their own mechanism
    kafka_jaas.conf is mounted         it has the users of PLAIN, and the credentials of the nodes
    KAFKA_CLIENT_USERS and its like    the users of SCRAM; without that file also those of PLAIN

A `Block` holds the user's settings as text, like the `environment:` block of a Compose file.  A `Given` is one setting: its
name, its value as `words[0]`, and `where` it came from.  JAAS is Java's format for logins (security/jaas.py).

Source: `kafka-env.sh`, `libkafka.sh` and `run.sh` of bitnami/kafka.
"""

import logging
import re
from collections.abc import Callable, Iterator, Mapping

from minikafka.security.jaas import PLAIN_MODULE
from minikafka.security.plain import PLAIN
from minikafka.security.scram import SCRAMS
from minikafka.settings.block import Block
from minikafka.settings.refusals import refusal_at
from minikafka.settings.security_options import JAAS_FILE
from serving.config import Given

logger = logging.getLogger("minikafka")

DEFAULT = "a default of Bitnami's image"

# The variables that only this image has, spelled as properties: KAFKA_CLIENT_USERS is client.users.
BITNAMI_LOGINS = re.compile(r"client\.(users|passwords)|(inter\.broker|controller)\.(user|password)")
CLIENT_AUTH = re.compile(r"tls\.(?P<listener>.+\.)?client\.auth")
READ_HERE = re.compile(rf"{BITNAMI_LOGINS.pattern}|{CLIENT_AUTH.pattern}|mounted\.conf\.dir")

MECHANISMS = "sasl.enabled.mechanisms"
ALL_MECHANISMS = ",".join([PLAIN, *SCRAMS])


def is_for_bitnami(variables: list[Given]) -> bool:
    """Return whether any of the variables is one that only Bitnami's image has."""
    return any(each.where.startswith("KAFKA_CFG_") or READ_HERE.fullmatch(each.name) for each in variables)


def mounted(block: Block, name: str) -> str:
    """Return the path at which the image looks for a user's own file `name`."""
    return f"{block.get('mounted.conf.dir', '/bitnami/kafka/config')}/{name}"


def tls_settings(block: Block, variables: list[Given]) -> list[Given]:
    """Return the settings that say which listeners ask for a client's certificate.  Raises SettingError."""
    settings = [Given("ssl.client.auth", ["required"], DEFAULT)] if "SSL" in block.protocols.values() else []
    for each in variables:
        if match := CLIENT_AUTH.fullmatch(each.name):
            prefix = f"listener.name.{match['listener']}" if match["listener"] else ""
            settings.append(each._replace(name=f"{prefix}ssl.client.auth"))

    # The image always has a trust store.  Without one, every authority that this machine trusts could admit clients.
    block = Block({each.name: each.words[0] for each in settings} | block.values)
    for name in block.having("SSL"):
        # A listener with SASL_SSL asks for certificates only by a setting of its own.
        general = block.get("ssl.client.auth") if block.protocols[name] == "SSL" else "none"
        has_store = any(block.of_listener(name, f"ssl.truststore.{form}") for form in ("location", "certificates"))
        client_auth = block.get(f"listener.name.{name}.ssl.client.auth", general)
        if client_auth != "none" and not has_store:
            reason = (
                f"the listener {name} asks for clients' certificates, and minikafka does not look for the image's trust "
                "store: set KAFKA_CFG_SSL_TRUSTSTORE_LOCATION, or KAFKA_TLS_CLIENT_AUTH=none"
            )
            raise refusal_at("Bitnami's variables", reason)
    return settings


def login_settings(block: Block, variables: list[Given], exists: Callable[[str], bool]) -> list[Given]:
    """Return the settings that say who may log in, and how.  Raises SettingError."""
    settings = [Given(MECHANISMS, [ALL_MECHANISMS], DEFAULT)] if block.having("SASL") else []
    mechanism = block.get("sasl.mechanism.controller.protocol")
    for name in block.having("SASL"):
        if name in block.controllers and mechanism:
            settings.append(Given(f"listener.name.{name}.{MECHANISMS}", [mechanism], DEFAULT))

    paths = mounted(block, "kafka_jaas.conf"), "/opt/bitnami/kafka/config/kafka_jaas.conf"
    if file := next(filter(exists, paths), ""):
        settings.append(Given(JAAS_FILE, [file], DEFAULT))

    # Add the users that the variables name.  A mounted JAAS file wins over the JAAS texts that are made for them.
    where = next((each.where for each in variables if BITNAMI_LOGINS.fullmatch(each.name)), "")
    if where:
        logins = bitnami_logins({each.name: each.words[0] for each in settings} | block.values, where)
        settings += [each for each in logins if not (file and each.name.endswith("sasl.jaas.config"))]
        if file:
            logger.warning("%s: these logins count only for SCRAM, because kafka_jaas.conf is mounted", where)
        elif block.get(JAAS_FILE):
            logger.warning(
                "%s: as in Bitnami's image, these logins replace a JAAS file unless it is %s", where, paths[0]
            )
    return settings


def bitnami_logins(values: Mapping[str, str], where: str) -> Iterator[Given]:
    """Yield the properties for KAFKA_CLIENT_USERS and its like.  Raises SettingError."""
    block = Block({MECHANISMS: ALL_MECHANISMS, **values})
    clients, of_brokers, of_controllers = _users(block, where)
    if not block.having("SASL"):
        raise refusal_at(where, "no listener asks for a login: give one SASL_PLAINTEXT or SASL_SSL")

    # PLAIN has its users in the JAAS text of each listener.  That text also has the node's `own` login, for dialling.
    client_mechanisms = set(block.listed(MECHANISMS))
    for name in block.having("SASL"):
        mechanisms = block.listed(f"listener.name.{name}.{MECHANISMS}", block.get(MECHANISMS))
        if name in block.controllers:
            own = of_controllers
            accepted = of_controllers
        else:
            own = of_brokers
            serves_brokers = block.inter_broker in (name, "")
            accepted = (clients | of_brokers) if serves_brokers else clients
            client_mechanisms.update(mechanisms)
        options = [f'username="{user}" password="{password}"' for user, password in own.items()]
        options += [f'"user_{user}"="{password}"' for user, password in accepted.items()]
        text = f"{PLAIN_MODULE} required {' '.join(options)};"
        yield from (Given(f"listener.name.{name}.{each}.sasl.jaas.config", [text], where) for each in mechanisms)

    # SCRAM gets its users when the cluster is bootstrapped.
    scram = []
    for kind in sorted(client_mechanisms & SCRAMS.keys()):
        serves_brokers = block.get("sasl.mechanism.inter.broker.protocol", kind) == kind
        users = (clients | of_brokers) if serves_brokers else clients
        scram += [f'{kind}=[name="{user}",password="{password}"]' for user, password in users.items()]
    yield Given("mini.add.scram", [" ".join(scram)], where)


def _users(block: Block, where: str) -> tuple[dict[str, str], dict[str, str], dict[str, str]]:
    """Return the passwords of clients, of brokers and of controllers, by user.  Raises SettingError.

    The image has a default password for each kind.  Here nodes without a password log in as the first client instead,
    and clients without one log in as the brokers do.
    """

    def login(name: str, default_user: str) -> dict[str, str]:
        password = block.get(f"{name}.password")
        if not password:
            return dict(clients[:1])
        return {block.get(f"{name}.user", default_user): password}

    passwords = block.listed("client.passwords")
    names = block.listed("client.users", "user" if passwords else "")
    if len(names) != len(passwords):
        raise refusal_at(where, "KAFKA_CLIENT_PASSWORDS needs one password for each of KAFKA_CLIENT_USERS")
    clients = list(zip(names, passwords, strict=True))
    of_brokers = login("inter.broker", "user")
    of_controllers = login("controller", "controller_user")

    users = [*clients, *of_brokers.items()]
    if len(dict(users)) != len(set(users)):  # there are fewer names than pairs of name and password
        raise refusal_at(where, "a user of clients is also the user of brokers, but with another password")
    if any(re.search(r'["\\]', name + password) for name, password in [*users, *of_controllers.items()]):
        raise refusal_at(where, "names and passwords cannot have quotation marks or backslashes here")
    return dict(clients) or of_brokers, of_brokers, of_controllers
