"""Builds the TLS and SASL configuration from the settings: for each listener, and for outgoing connections.

    a node dials     with the settings of the listener in    and logs in with
    other brokers    inter.broker.listener.name              sasl.mechanism.inter.broker.protocol
    controllers      controller.listener.names               sasl.mechanism.controller.protocol

All files are read, and all settings are checked, before the node listens.  A setting that asks a protected listener for
something that minikafka lacks refuses the start.

In this file, `own` is the settings as one listener sees them.  `own.get(name)` returns the value in effect, and
`own.own(name)` finds only a setting with that listener's prefix.  A client's settings are those of a listener without a name.

Source: Kafka `ChannelBuilders`, `JaasContext`; KIP-684 (client certificates beside SASL).
"""

import logging
import ssl
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from secrets import token_urlsafe

from minikafka.controller.image import MetadataImage
from minikafka.security import jaas
from minikafka.security.login import ClientLogin
from minikafka.security.plain import PLAIN, PlainClient, PlainServer, Side
from minikafka.security.scram import SCRAMS, Credential, ScramClient, ScramServer
from minikafka.security.sockets import UNPROTECTED, Dialler
from minikafka.security.tls import accepting_context, dialling_context, read_file
from minikafka.settings.addresses import PLAINTEXT, Listener, protocols_of
from minikafka.settings.image_variables import without_value
from minikafka.settings.listener_settings import ListenerSettings
from minikafka.settings.refusals import Refusals
from minikafka.settings.security_options import CLIENT_OPTIONS, JAAS_FILE, OF_LISTENERS
from minikafka.settings.typed_settings import KafkaSettings
from serving.config import Given
from serving.encodings import decode_utf8

logger = logging.getLogger("minikafka.security")

MECHANISMS = (PLAIN, *SCRAMS)
ONLY_THESE = f"minikafka has the mechanisms {', '.join(MECHANISMS)}"
# The settings that name Java classes, which minikafka cannot run.
OF_JAVA = (
    "sasl.client.callback.handler.class",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.server.callback.handler.class",
)
_OF_AUTHENTICATION = ("sasl.enabled.mechanisms", "sasl.jaas.config", "ssl.client.auth")
# The settings that a listener with SASL refuses, each with its reason.
NOT_WITH_LOGINS = {
    "connections.max.reauth.ms": "a login lasts as long as its connection here; leave the setting out",
    "delegation.token.secret.key": "minikafka issues no delegation tokens; leave the setting out",
}


def nonce() -> bytes:
    """Return text that nobody can guess.  The node's own random generator would not do: its output can be predicted."""
    return token_urlsafe(24).encode()


@dataclass
class Protection:
    """What one listener asks of its peers.  It asks for a login if it has `mechanisms`.

    passwords     the users of PLAIN
    credentials   users of SCRAM besides those in the metadata, by name and number of the mechanism
    size_max      the largest frame before the login
    delay_s       the pause before a login is refused
    """

    tls: ssl.SSLContext | None = None
    mechanisms: tuple[str, ...] = ()
    passwords: dict[str, str] = field(default_factory=dict)
    credentials: dict[tuple[str, int], Credential] = field(default_factory=dict)
    size_max: int = 0
    delay_s: float = 0.0

    def sides(self, image: Callable[[], MetadataImage]) -> dict[str, Callable[[], Side]]:
        """Return for each mechanism a function that begins a login.  `image` returns the metadata as it is then."""

        def begin(mechanism: str) -> Side:
            if mechanism == PLAIN:
                return PlainServer(self.passwords)
            scram = SCRAMS[mechanism]

            def find(user: str) -> Credential | None:
                return self.credentials.get((user, scram.number)) or image().credentials.get((user, scram.number))

            return ScramServer(scram, find, nonce())

        return {mechanism: partial(begin, mechanism) for mechanism in self.mechanisms}


class Security:
    """The protections of one node.  Raises SettingError.

    protections      by the name of the listener
    to_brokers       dials other brokers: for replication and transactions
    to_controllers   dials controllers: for the controller channel and for Raft
    """

    def __init__(self, settings: KafkaSettings, listeners: Iterable[Listener]) -> None:
        self.settings = settings
        self._used = set[str]()  # the names of the settings that some listener has read
        self._refusals = Refusals(without_value)
        self.protections: dict[str, Protection] = {}
        self.to_brokers = UNPROTECTED
        self.to_controllers = UNPROTECTED

        # `with self._refusals` collects an error instead of raising it, so that one start reports them all.
        for each in listeners:
            with self._refusals:
                self.protections[each.name] = protection_of(self._listener_settings(each.name), each.protocol)
        if "broker" in settings.process_roles:
            with self._refusals:
                name = settings.inter_broker_listener_name
                self.to_brokers = self._dialler(name, "sasl.mechanism.inter.broker.protocol")
        if settings.controller_listener_names:
            name = settings.controller_listener_names[0]
            with self._refusals:
                self.to_controllers = self._dialler(name, "sasl.mechanism.controller.protocol", is_controllers=True)
        self._refusals.raise_any()

        self._log_unused_settings()
        self._warn_of_open_listeners()

    def _listener_settings(self, listener: str) -> ListenerSettings:
        return ListenerSettings(self.settings, listener, self._used, self._refusals)

    def _dialler(self, listener: str, setting: str, is_controllers: bool = False) -> Dialler:
        """Return what dials the listener of this name on other nodes.  `setting` names the mechanism."""
        own = self._listener_settings(listener)
        protocol = protocols_of(self.settings).get(listener, PLAINTEXT)
        dialler = dialler_of(own, protocol, setting)
        dialler.warns = True
        protection = self.protections.get(listener)
        if dialler.login is not None and protection:
            mechanism = own.get(setting)
            if mechanism not in protection.mechanisms:
                raise own.refusal(setting, f"sasl.enabled.mechanisms of the listener {listener} lacks this mechanism")
            if is_controllers and mechanism in SCRAMS:
                # The users are in the metadata log, which controllers can read only after they have logged in to each
                # other.  So a controller also accepts the login that it uses itself.
                scram = SCRAMS[mechanism]
                user, password = login_of(own, mechanism)
                protection.credentials[user, scram.number] = scram.credential_for(user, password, nonce())
        return dialler

    def _warn_of_open_listeners(self) -> None:
        """Warn of listeners that admit anybody, if the settings suggest that the user wants authentication."""
        settings = self.settings
        protocols = protocols_of(self.settings)
        authenticates = {}
        for name, protection in self.protections.items():
            needs_certificate = protection.tls is not None and protection.tls.verify_mode == ssl.CERT_REQUIRED
            authenticates[name] = needs_certificate or bool(protection.mechanisms)
        open_listeners = [name for name in authenticates if not authenticates[name]]
        if open_listeners and self._has_unused_authentication():
            text = "Authentication is off on %s, although the settings configure it: check `listeners` and --port"
            logger.warning(text, ", ".join(open_listeners))
        if not any(authenticates.values()):
            return
        of_brokers = [settings.inter_broker_listener_name] if "broker" in settings.process_roles else []
        for name in [*settings.controller_listener_names, *of_brokers]:
            # Of a listener that only other nodes have, we know only the protocol.
            is_protected = protocols.get(name, PLAINTEXT) != PLAINTEXT
            if not authenticates.get(name, is_protected):
                text = "Whoever reaches the listener %s can pose as a node: let it ask for a login or a certificate too"
                logger.warning(text, name)

    def _has_unused_authentication(self) -> bool:
        """Return whether authentication is set up for a listener that is missing.  `--port` replaces all listeners."""
        unused = {*self.settings.where, *self.settings.of_listeners} - self._used
        return any(name.endswith(_OF_AUTHENTICATION) for name in unused)

    def _log_unused_settings(self) -> None:
        """Log the settings that no listener has asked for, such as those with a misspelt name of a listener."""
        for key, given in self.settings.of_listeners.items():
            if key not in self._used:
                logger.warning("%s: %s is without effect here", given.where, given.name)
        names = [option.name for option in OF_LISTENERS if option.effect and option.name in self.settings.where]
        if unused := [name for name in names if name not in self._used]:
            logger.warning("No listener uses these settings: %s", ", ".join(unused))


def protection_of(own: ListenerSettings, protocol: str) -> Protection:
    """Return what a listener asks of its peers.  Raises SettingError."""
    protection = Protection()
    has_logins = protocol.startswith("SASL")
    if protocol.endswith("SSL"):
        # As in Kafka, a listener with SASL asks for certificates only if the setting has the listener's prefix.
        uses_client_auth = not has_logins or own.own("ssl.client.auth") is not None
        with own.refusals:
            protection.tls = accepting_context(own, own.get("ssl.client.auth") if uses_client_auth else "none")
    if not has_logins:
        return protection

    # Refuse what minikafka lacks, and then read the mechanisms and their users.
    for name, reason in NOT_WITH_LOGINS.items():
        for mechanism in MECHANISMS:
            if own.get(name, mechanism):
                with own.refusals:
                    raise own.refusal(name, reason, mechanism)
    protection.mechanisms = own.get("sasl.enabled.mechanisms")
    if not protection.mechanisms or not set(protection.mechanisms) <= set(MECHANISMS):
        raise own.refusal("sasl.enabled.mechanisms", f"the listener {own.name} asks for logins, and {ONLY_THESE}")
    for mechanism in protection.mechanisms:
        options = options_of(own, mechanism)
        if mechanism == PLAIN:
            protection.passwords = {
                name.removeprefix("user_"): value for name, value in options.items() if name.startswith("user_")
            }
            if not protection.passwords:
                raise lacks(own, PLAIN, 'user_NAME="PASSWORD"')
    protection.size_max = own.get("sasl.server.max.receive.size")
    protection.delay_s = own.get("connection.failed.authentication.delay.ms") / 1000
    return protection


def dialler_of(own: ListenerSettings, protocol: str, setting: str) -> Dialler:
    """Return what dials a listener of `protocol`.  `setting` names the mechanism.  Raises SettingError."""
    tls = dialling_context(own) if protocol.endswith("SSL") else None
    if not protocol.startswith("SASL"):
        return Dialler(tls)
    if (mechanism := own.get(setting)) not in MECHANISMS:
        raise own.refusal(setting, ONLY_THESE)
    user, password = login_of(own, mechanism)

    def login() -> ClientLogin:
        scram = SCRAMS.get(mechanism)
        side = ScramClient(scram, user, password, nonce()) if scram else PlainClient(user, password)
        return ClientLogin(mechanism, side)

    return Dialler(tls, login)


def client_dialler(properties: Iterable[Given]) -> Dialler:
    """Return what dials as the properties of a Java client say: `security.protocol` and so on.  Raises SettingError."""
    settings = CLIENT_OPTIONS.load(each._replace(words=[word.strip() for word in each.words]) for each in properties)
    own = ListenerSettings(settings, "", set())
    return dialler_of(own, own.get("security.protocol").upper(), "sasl.mechanism")


# -- names and passwords ----------------------------------------------------------------------------------------------


def login_of(own: ListenerSettings, mechanism: str) -> tuple[str, str]:
    """Return the name and the password with which this program logs in."""
    options = options_of(own, mechanism)
    if not options.get("username") or not options.get("password"):
        raise lacks(own, mechanism, 'username="NAME" password="PASSWORD"')
    return options["username"], options["password"]


def options_of(own: ListenerSettings, mechanism: str) -> dict[str, str]:
    """Return the JAAS options for a mechanism: from sasl.jaas.config, or else from the JAAS file."""
    own.refuse_java(OF_JAVA, mechanism)

    # As in Kafka, a listener takes sasl.jaas.config only with its prefix.
    is_inline = not own.name or own.own("sasl.jaas.config", mechanism) is not None
    setting = "sasl.jaas.config" if is_inline else JAAS_FILE
    if not (text := own.get(setting, mechanism)):
        return {}
    try:
        if is_inline:
            modules = [jaas.read_setting(text)]
        else:
            sections = jaas.read_file(decode_utf8(read_file(text)))
            modules = sections.get(f"{own.name.lower()}.KafkaServer") or sections.get("KafkaServer", [])
            jaas.refuse_placeholders(modules)
    except ValueError as error:
        raise own.refusal(setting, str(error), mechanism) from None
    if any(module.name not in (jaas.PLAIN_MODULE, jaas.SCRAM_MODULE) for module in modules):
        raise own.refusal(setting, f"minikafka has only {jaas.PLAIN_MODULE} and {jaas.SCRAM_MODULE}", mechanism)

    # Java takes a name and a password from either module.  If an option occurs in several, the first module of the
    # mechanism's own class counts.  It is sorted to the end, so that it overwrites the others in the result.
    # The options user_NAME, which list the accepted users, count only in a module of PLAIN.
    modules = sorted(reversed(modules), key=lambda module: module.name == module_for(mechanism))
    return {
        name: value
        for module in modules
        for name, value in module.options.items()
        if module.name == jaas.PLAIN_MODULE or not name.startswith("user_")
    }


def module_for(mechanism: str) -> str:
    return jaas.PLAIN_MODULE if mechanism == PLAIN else jaas.SCRAM_MODULE


def lacks(own: ListenerSettings, mechanism: str, options: str) -> Exception:
    """Return the error that says where to write the JAAS `options`."""
    prefix = f"listener.name.{own.name}.{mechanism}.".lower() if own.name else ""
    reason = f"{mechanism} needs {prefix}sasl.jaas.config={module_for(mechanism)} required {options};"
    return own.refusal("sasl.jaas.config", reason, mechanism)
