"""Security settings.  A broker has TLS and SASL authentication (minikafka/security/), but no ACLs and no quotas.

    authorizer.class.name=...                     refuses the start: an operator who asks for ACLs relies on them
    the same, and everyone is allowed without an ACL      accepted with a warning: see `without_open_authorizer`
    ssl.provider=..., and a listener with TLS     refuses the start, see minikafka/security/tls.py
    ssl.keystore.location=..., all listeners in plain text      accepted: Apache Kafka does not look at it either

A setting that protects by itself is `lacking` here: it refuses the start with a sentence that says what to do.  A `silent`
one describes something that this broker does not have, such as Kerberos.  It is without effect, as in an Apache Kafka where
that is off.  Apache Kafka lets clients change many of these settings; here they are read at the start.

Source: Kafka `BrokerSecurityConfigs`, `SslConfigs`, `SaslConfigs`, `SocketServerConfigs`, `StandardAuthorizer`.
"""

import logging
from random import Random
from typing import Any

from minikafka.security.initial_users import parse_initial_users
from minikafka.settings.kinds import (
    Boolean,
    ClassName,
    Double,
    EmptyText,
    Int,
    JavaList,
    Long,
    OneInAnyCase,
    OneOf,
    Or,
    Password,
    Short,
)
from minikafka.settings.silent_options import silent
from serving.config import Given, Option, Table
from serving.kinds import Kind, Text

INT_MAX = 2**31 - 1
PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")  # in the order of their numbers on the wire
JAAS_FILE = "java.security.auth.login.config"
TRUSTED = "leave the setting out, and let in only those whom you trust"

NO_RIGHTS = f"minikafka checks no rights: every user may read, write and delete everything; {TRUSTED}"
NO_POLICY = "minikafka runs no Java classes, so this policy would refuse nothing; leave the setting out"
NO_QUOTAS = "minikafka has no quotas: no client is slowed down; leave the setting out"
NO_LIMIT = "minikafka limits connections only as a whole; leave the setting out, and set max.connections"


def lacking(
    name: str, kind: Kind | type[Kind], default: Any, sentence: str, *, mutable: bool = False, **more: Any
) -> Option:
    """Declare a property that turns on a protection.  Any value but the default refuses the start with `sentence`."""
    return Option(name, kind, default, "", mutable=mutable, lacking=sentence, **more)


def check_initial_users(text: str) -> None:
    parse_initial_users(text, Random(0))


# fmt: off
PROTECTIONS = [
    lacking("authorizer.class.name", EmptyText, "", NO_RIGHTS),
    lacking("principal.builder.class", ClassName,
            "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", NO_RIGHTS, mutable=True),
    lacking("create.topic.policy.class.name", ClassName, "", NO_POLICY),
    lacking("alter.config.policy.class.name", ClassName, "", NO_POLICY),
    lacking("client.quota.callback.class", ClassName, "", NO_QUOTAS),
    lacking("max.connections.per.ip", Int, INT_MAX, NO_LIMIT, mutable=True, minimum=0),
    lacking("max.connections.per.ip.overrides", EmptyText, "", NO_LIMIT, mutable=True),
    lacking("max.connection.creation.rate", Int, INT_MAX, NO_LIMIT, mutable=True, minimum=0),
]

TLS = [
    Option("ssl.cipher.suites", JavaList, "", "The suites that TLS may use, by Java's names; if empty, Python's choice."),
    Option("ssl.client.auth", OneOf, "none",
           "Whether clients must show a certificate.", choices=("required", "requested", "none")),
    Option("ssl.enabled.protocols", JavaList, "TLSv1.2,TLSv1.3", "The versions of TLS."),
    Option("ssl.endpoint.identification.algorithm", Text, "https",
           "If empty, a node that dials does not check the host name in a certificate."),
    Option("ssl.key.password", Password, "", "The password of a key in PEM.", secret=True),
    Option("ssl.keystore.certificate.chain", Password, "", "This node's certificates in PEM, its own first.", secret=True),
    Option("ssl.keystore.key", Password, "", "This node's key in PEM.", secret=True),
    Option("ssl.keystore.location", Text, "", "A file in PEM or PKCS12 with this node's key and certificates."),
    Option("ssl.keystore.password", Password, "", "The password of a key store in PKCS12.", secret=True),
    Option("ssl.protocol", Text, "TLSv1.3", "The newest version of TLS that a node offers when it dials."),
    Option("ssl.truststore.certificates", Password, "", "The trusted certificates in PEM.", secret=True),
    Option("ssl.truststore.location", Text, "",
           "A file in PEM or PKCS12 with the trusted certificates; if unset, the system's."),
    Option("ssl.truststore.password", Password, "", "The password of a trust store in PKCS12.", secret=True),
    silent("security.providers", Text, ""),
    silent("ssl.allow.dn.changes", Boolean, "false"),
    silent("ssl.allow.san.changes", Boolean, "false"),
    silent("ssl.engine.factory.class", ClassName, "", mutable=True),
    silent("ssl.keymanager.algorithm", Text, "SunX509", mutable=True),
    silent("ssl.keystore.type", Text, "JKS", mutable=True),
    silent("ssl.principal.mapping.rules", Text, "DEFAULT"),
    silent("ssl.provider", Text, "", mutable=True),
    silent("ssl.secure.random.implementation", Text, "", mutable=True),
    silent("ssl.trustmanager.algorithm", Text, "PKIX", mutable=True),
    silent("ssl.truststore.type", Text, "JKS", mutable=True),
]

LOGINS = [
    Option("sasl.enabled.mechanisms", JavaList, "GSSAPI", "Any of PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512."),
    Option("sasl.jaas.config", Password, "",
           "Names and passwords.  It needs the prefix listener.name.LISTENER.MECHANISM.", secret=True),
    Option("sasl.mechanism.controller.protocol", Text, "GSSAPI", "How nodes log in to controllers.", mutable=False),
    Option("sasl.mechanism.inter.broker.protocol", Text, "GSSAPI", "How brokers log in to each other."),
    Option("sasl.server.max.receive.size", Int, 524_288, "The largest request before the login.", mutable=False),
    Option("connection.failed.authentication.delay.ms", Int, 100,
           "The pause before a login is refused.", mutable=False, minimum=0),
    Option(JAAS_FILE, Text, "", "A JAAS file, for listeners without sasl.jaas.config.", mutable=False, ours=True),
    silent("connections.max.reauth.ms", Long, 0),
    silent("sasl.client.callback.handler.class", ClassName, ""),
    silent("sasl.kerberos.kinit.cmd", Text, "/usr/bin/kinit", mutable=True),
    silent("sasl.kerberos.min.time.before.relogin", Long, 60_000, mutable=True),
    silent("sasl.kerberos.principal.to.local.rules", JavaList, "DEFAULT", mutable=True),
    silent("sasl.kerberos.service.name", Text, "", mutable=True),
    silent("sasl.kerberos.ticket.renew.jitter", Double, 0.05, mutable=True),
    silent("sasl.kerberos.ticket.renew.window.factor", Double, 0.8, mutable=True),
    silent("sasl.login.callback.handler.class", ClassName, ""),
    silent("sasl.login.class", ClassName, ""),
    silent("sasl.login.connect.timeout.ms", Or(Int), None),
    silent("sasl.login.read.timeout.ms", Or(Int), None),
    silent("sasl.login.refresh.buffer.seconds", Short, 300, mutable=True),
    silent("sasl.login.refresh.min.period.seconds", Short, 60, mutable=True),
    silent("sasl.login.refresh.window.factor", Double, 0.8, mutable=True),
    silent("sasl.login.refresh.window.jitter", Double, 0.05, mutable=True),
    silent("sasl.login.retry.backoff.max.ms", Long, 10_000),
    silent("sasl.login.retry.backoff.ms", Long, 100),
    silent("sasl.oauthbearer.assertion.algorithm", OneInAnyCase, "RS256", choices=("ES256", "RS256")),
    silent("sasl.oauthbearer.assertion.claim.aud", Text, ""),
    silent("sasl.oauthbearer.assertion.claim.exp.seconds", Int, 300, minimum=0, maximum=86_400),
    silent("sasl.oauthbearer.assertion.claim.iss", Text, ""),
    silent("sasl.oauthbearer.assertion.claim.jti.include", Boolean, "false"),
    silent("sasl.oauthbearer.assertion.claim.nbf.seconds", Int, 60, minimum=0, maximum=3600),
    silent("sasl.oauthbearer.assertion.claim.sub", Text, ""),
    silent("sasl.oauthbearer.assertion.file", Text, ""),
    silent("sasl.oauthbearer.assertion.private.key.file", Text, ""),
    silent("sasl.oauthbearer.assertion.private.key.passphrase", Password, "", secret=True),
    silent("sasl.oauthbearer.assertion.template.file", Text, ""),
    silent("sasl.oauthbearer.client.credentials.client.id", Text, ""),
    silent("sasl.oauthbearer.client.credentials.client.secret", Password, "", secret=True),
    silent("sasl.oauthbearer.clock.skew.seconds", Int, 30),
    silent("sasl.oauthbearer.expected.audience", Or(JavaList), None),
    silent("sasl.oauthbearer.expected.issuer", Text, ""),
    silent("sasl.oauthbearer.jwks.endpoint.refresh.ms", Long, 3_600_000),
    silent("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Long, 10_000),
    silent("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Long, 100),
    silent("sasl.oauthbearer.jwks.endpoint.url", Text, ""),
    silent("sasl.oauthbearer.jwt.retriever.class", ClassName,
           "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever"),
    silent("sasl.oauthbearer.jwt.validator.class", ClassName,
           "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"),
    silent("sasl.oauthbearer.scope", Text, ""),
    silent("sasl.oauthbearer.scope.claim.name", Text, "scope"),
    silent("sasl.oauthbearer.sub.claim.name", Text, "sub"),
    silent("sasl.oauthbearer.token.endpoint.url", Text, ""),
    silent("sasl.server.callback.handler.class", ClassName, ""),
    silent("delegation.token.expiry.check.interval.ms", Long, 3_600_000, minimum=1),
    silent("delegation.token.expiry.time.ms", Long, 86_400_000, minimum=1),
    silent("delegation.token.max.lifetime.ms", Long, 604_800_000, minimum=1),
    silent("delegation.token.secret.key", Password, "", secret=True),
]

AROUND_THEM = [
    Option("security.inter.broker.protocol", OneOf, "PLAINTEXT", "Brokers talk through the listener of this name.",
           mutable=False, choices=PROTOCOLS),
    Option("mini.add.scram", Password, "", "The users of a new cluster: SCRAM-SHA-256=[name=ann,password=secret] ...",
           mutable=False, secret=True, ours=True, check=check_initial_users),
    silent("early.start.listeners", Text, ""),
]

OF_THE_AUTHORIZER = [
    silent("super.users", Text, "", hidden=True),
    silent("allow.everyone.if.no.acl.found", Text, "", hidden=True),
]
"""Apache Kafka leaves these to its authorizer; without one nobody reads them."""
# fmt: on

SECURITY_OPTIONS = [*PROTECTIONS, *TLS, *LOGINS, *AROUND_THEM, *OF_THE_AUTHORIZER]

OF_LISTENERS = [*TLS, *LOGINS]
"""The settings that may have a listener's prefix: see listener_settings.py."""

KAFKAS_AUTHORIZERS = (
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
)


def without_open_authorizer(lines: list[Given]) -> list[Given]:
    """Return `lines` without an authorizer that would allow everything.

    With allow.everyone.if.no.acl.found, Kafka's own authorizers refuse nothing until an ACL is created.  minikafka refuses
    to create one, so nobody comes to rely on it.
    """
    last = {each.name.lower(): " ".join(each.words).strip() for each in lines}
    if last.get("authorizer.class.name") not in KAFKAS_AUTHORIZERS:
        return lines
    if last.get("allow.everyone.if.no.acl.found", "").lower() != "true":
        return lines
    logging.getLogger("minikafka").warning(
        "No ACL can be created here, so the authorizer allows everything to everyone"
    )
    return [each for each in lines if each.name.lower() != "authorizer.class.name"]


CLIENT_OPTIONS = Table(
    [
        Option("security.protocol", OneInAnyCase, "PLAINTEXT", choices=PROTOCOLS),
        Option("sasl.mechanism", Text, "GSSAPI"),
        *OF_LISTENERS,
    ]
)
"""The properties with which our own client logs in.  They have the names that Java's client uses."""
