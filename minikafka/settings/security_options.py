"""Settings that protect a broker: TLS, logins, ACLs, limits for clients.  This broker has none of these protections.

    authorizer.class.name=...                     refuses the start: an operator who asks for ACLs relies on them
    listeners=SSL://:9093                         refuses the start, see minikafka/addresses.py
    ssl.keystore.location=..., all listeners in plain text      accepted: Apache Kafka does not look at it either

A setting that protects by itself is `lacking` here: it refuses the start with a sentence that says what to do.  Others only
describe a protection that another setting turns on.  They are without effect, as in an Apache Kafka where it is off.

Source: Kafka `BrokerSecurityConfigs`, `SslConfigs`, `SaslConfigs`, `SocketServerConfigs`, `StandardAuthorizer`.
"""

from __future__ import annotations

from typing import Any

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
from serving.config import Option
from serving.kinds import Kind, Text

INT_MAX = 2**31 - 1
PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
TRUSTED = "leave the setting out, and let only machines you trust reach the listeners"

NO_ENCRYPTION = f"minikafka has neither TLS nor logins: it speaks PLAINTEXT with anybody who can connect; {TRUSTED}"
NO_RIGHTS = f"minikafka checks no rights: anybody who can connect may read, write and delete everything; {TRUSTED}"
NO_POLICY = "minikafka runs no Java classes, so this policy would refuse nothing; leave the setting out"
NO_QUOTAS = "minikafka has no quotas: no client is slowed down; leave the setting out"
NO_LIMIT = "minikafka limits connections only as a whole; leave the setting out, and set max.connections"


def lacking(
    name: str, kind: Kind | type[Kind], default: Any, sentence: str, *, mutable: bool = False, **more: Any
) -> Option:
    """Declare a property that turns on a protection.  Any value but the default refuses the start with `sentence`."""
    return Option(name, kind, default, "", mutable=mutable, lacking=sentence, **more)


# fmt: off
PROTECTIONS = [
    lacking("authorizer.class.name", EmptyText, "", NO_RIGHTS),
    lacking("principal.builder.class", ClassName,
            "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", NO_RIGHTS, mutable=True),
    lacking("security.inter.broker.protocol", OneOf, "PLAINTEXT", NO_ENCRYPTION, choices=PROTOCOLS),
    lacking("create.topic.policy.class.name", ClassName, "", NO_POLICY),
    lacking("alter.config.policy.class.name", ClassName, "", NO_POLICY),
    lacking("client.quota.callback.class", ClassName, "", NO_QUOTAS),
    lacking("max.connections.per.ip", Int, INT_MAX, NO_LIMIT, mutable=True, minimum=0),
    lacking("max.connections.per.ip.overrides", EmptyText, "", NO_LIMIT, mutable=True),
    lacking("max.connection.creation.rate", Int, INT_MAX, NO_LIMIT, mutable=True, minimum=0),
]

TLS = [
    silent("ssl.allow.dn.changes", Boolean, "false"),
    silent("ssl.allow.san.changes", Boolean, "false"),
    silent("ssl.cipher.suites", JavaList, "", mutable=True),
    silent("ssl.client.auth", OneOf, "none", mutable=True, choices=("required", "requested", "none")),
    silent("ssl.enabled.protocols", JavaList, "TLSv1.2,TLSv1.3", mutable=True),
    silent("ssl.endpoint.identification.algorithm", Text, "https", mutable=True),
    silent("ssl.engine.factory.class", ClassName, "", mutable=True),
    silent("ssl.key.password", Password, "", mutable=True, secret=True),
    silent("ssl.keymanager.algorithm", Text, "SunX509", mutable=True),
    silent("ssl.keystore.certificate.chain", Password, "", mutable=True, secret=True),
    silent("ssl.keystore.key", Password, "", mutable=True, secret=True),
    silent("ssl.keystore.location", Text, "", mutable=True),
    silent("ssl.keystore.password", Password, "", mutable=True, secret=True),
    silent("ssl.keystore.type", Text, "JKS", mutable=True),
    silent("ssl.principal.mapping.rules", Text, "DEFAULT"),
    silent("ssl.protocol", Text, "TLSv1.3", mutable=True),
    silent("ssl.provider", Text, "", mutable=True),
    silent("ssl.secure.random.implementation", Text, "", mutable=True),
    silent("ssl.trustmanager.algorithm", Text, "PKIX", mutable=True),
    silent("ssl.truststore.certificates", Password, "", mutable=True, secret=True),
    silent("ssl.truststore.location", Text, "", mutable=True),
    silent("ssl.truststore.password", Password, "", mutable=True, secret=True),
    silent("ssl.truststore.type", Text, "JKS", mutable=True),
]

LOGINS = [
    silent("connections.max.reauth.ms", Long, 0),
    silent("sasl.client.callback.handler.class", ClassName, ""),
    silent("sasl.enabled.mechanisms", JavaList, "GSSAPI", mutable=True),
    silent("sasl.jaas.config", Password, "", mutable=True, secret=True),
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
    silent("sasl.mechanism.controller.protocol", Text, "GSSAPI"),
    silent("sasl.mechanism.inter.broker.protocol", Text, "GSSAPI", mutable=True),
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
    silent("sasl.server.max.receive.size", Int, 524_288),
    silent("delegation.token.expiry.check.interval.ms", Long, 3_600_000, minimum=1),
    silent("delegation.token.expiry.time.ms", Long, 86_400_000, minimum=1),
    silent("delegation.token.max.lifetime.ms", Long, 604_800_000, minimum=1),
    silent("delegation.token.secret.key", Password, "", secret=True),
]

AROUND_THEM = [
    silent("connection.failed.authentication.delay.ms", Int, 100, minimum=0),
    silent("early.start.listeners", Text, ""),
    silent("security.providers", Text, ""),
]

OF_THE_AUTHORIZER = [
    silent("super.users", Text, "", hidden=True),
    silent("allow.everyone.if.no.acl.found", Text, "", hidden=True),
]
"""Apache Kafka leaves these to its authorizer; without one nobody reads them."""
# fmt: on

SECURITY_OPTIONS = [*PROTECTIONS, *TLS, *LOGINS, *AROUND_THEM, *OF_THE_AUTHORIZER]
