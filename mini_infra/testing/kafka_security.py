"""TLS and authentication for the Kafka of a test, which asks for them with the two settings that its client will have:

    Kafka({"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512"})

Every listener then has that protocol, the controller's too.  One user exists, who can log in with each mechanism.
"""

import os
from datetime import UTC, datetime, timedelta
from functools import cache
from ipaddress import ip_address
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from mini_infra.testing.server import ServerError, Settings

PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
SCRAM = "scram.ScramLoginModule"
MODULES = {"PLAIN": "plain.PlainLoginModule", "SCRAM-SHA-256": SCRAM, "SCRAM-SHA-512": SCRAM}
USER = "mini"
PASSWORD = "mini-secret"
_SECRET = os.urandom(32).hex()


class Security(NamedTuple):
    """What a test has asked for."""

    protocol: str
    mechanism: str

    @classmethod
    def of(cls, settings: Settings) -> Security:
        """Return what the `settings` of a test ask for.  Raises ServerError."""
        security = cls(
            str(settings.get("security.protocol", "PLAINTEXT")), str(settings.get("sasl.mechanism", "PLAIN"))
        )
        if security.protocol not in PROTOCOLS or security.mechanism not in MODULES:
            raise ServerError(f"security.protocol must be in {PROTOCOLS}, and sasl.mechanism in {tuple(MODULES)}")
        return security

    def of_node(self) -> dict[str, str]:
        """Return the settings of a node whose listeners are called like the protocol, and CONTROLLER."""
        if self.protocol == "PLAINTEXT":
            return {}
        settings = {
            "listener.security.protocol.map": f"{self.protocol}:{self.protocol},CONTROLLER:{self.protocol}",
            "security.inter.broker.protocol": self.protocol,
            **self._stores(),
        }
        if "SASL" in self.protocol:
            settings |= {
                "sasl.enabled.mechanisms": ",".join(MODULES),
                "sasl.mechanism.inter.broker.protocol": self.mechanism,
                "sasl.mechanism.controller.protocol": "PLAIN",  # Apache Kafka's controllers cannot use SCRAM
                "mini.add.scram": " ".join(
                    f"SCRAM-SHA-{bits}=[name={USER},password={PASSWORD}]" for bits in (256, 512)
                ),
            }
            for listener in (self.protocol, "CONTROLLER"):
                settings |= {
                    f"listener.name.{listener}.{each}.sasl.jaas.config".lower(): jaas(each) for each in MODULES
                }
        return settings

    def of_java(self) -> dict[str, str]:
        """Return the properties of a Java client."""
        login = {"sasl.mechanism": self.mechanism, "sasl.jaas.config": jaas(self.mechanism)}
        return {"security.protocol": self.protocol, **self._stores(), **(login if "SASL" in self.protocol else {})}

    def of_librdkafka(self) -> dict[str, str]:
        """Return the settings of librdkafka."""
        settings = {"security.protocol": self.protocol}
        if "SASL" in self.protocol:
            settings |= {"sasl.mechanism": self.mechanism, "sasl.username": USER, "sasl.password": PASSWORD}
        if "SSL" in self.protocol:
            authority, own = certificates()
            settings |= {"ssl.ca.location": authority, "ssl.certificate.location": own, "ssl.key.location": own}
        return settings

    def _stores(self) -> dict[str, str]:
        if "SSL" not in self.protocol:
            return {}
        authority, own = certificates()
        types = {"ssl.truststore.type": "PEM", "ssl.keystore.type": "PEM"}
        return {"ssl.truststore.location": authority, "ssl.keystore.location": own, **types}


def controllers_secret(settings: Settings) -> dict[str, str]:
    """Return a secret login for the controllers if the test has passwords of its own.  Everybody knows PASSWORD."""
    if "SASL" not in Security.of(settings).protocol or not any(name.endswith("sasl.jaas.config") for name in settings):
        return {}
    return {"listener.name.controller.plain.sasl.jaas.config": jaas("PLAIN").replace(PASSWORD, _SECRET)}


def jaas(mechanism: str) -> str:
    options = f'username="{USER}" password="{PASSWORD}"' + (
        f' user_{USER}="{PASSWORD}"' if mechanism == "PLAIN" else ""
    )
    return f"org.apache.kafka.common.security.{MODULES[mechanism]} required {options};"


@cache
def _folder() -> TemporaryDirectory[str]:
    """Return a private folder that is removed when this process ends."""
    return TemporaryDirectory(prefix="mini-certificates-")


@cache
def certificates() -> tuple[str, str]:
    """Return the paths of a new authority's certificate, and of a key with a certificate for this machine's loopback.

    The authority's key is thrown away, so it signs nothing else.  Raises ServerError.
    """
    try:
        from cryptography import x509
        from cryptography.hazmat.primitives import hashes
        from cryptography.hazmat.primitives.asymmetric import ec
        from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
    except ImportError:
        raise ServerError("making certificates needs a library: pip install cryptography") from None
    signer = ec.generate_private_key(ec.SECP256R1())
    key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.now(UTC)

    def signed(name: str, public: ec.EllipticCurvePublicKey, *extensions: x509.ExtensionType) -> bytes:
        issuer, subject = (x509.Name.from_rfc4514_string(f"CN={each}") for each in ("mini test authority", name))
        valid = now - timedelta(hours=1), now + timedelta(days=30)
        builder = x509.CertificateBuilder(issuer, subject, public, x509.random_serial_number(), *valid)
        # Python refuses a chain that does not identify its keys.
        own_id = x509.SubjectKeyIdentifier.from_public_key(public)
        for each in (own_id, x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), *extensions):
            builder = builder.add_extension(each, critical=isinstance(each, x509.BasicConstraints))
        return builder.sign(signer, hashes.SHA256()).public_bytes(Encoding.PEM)

    only_signs_certificates = x509.KeyUsage(False, False, False, False, False, True, False, False, False)
    hosts = [x509.DNSName("localhost"), x509.IPAddress(ip_address("127.0.0.1")), x509.IPAddress(ip_address("::1"))]
    authority = Path(_folder().name, "authority.pem")
    own = Path(_folder().name, "localhost.pem")
    authority.write_bytes(
        signed("mini test authority", signer.public_key(), x509.BasicConstraints(True, 0), only_signs_certificates)
    )
    own.write_bytes(
        key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        + signed("localhost", key.public_key(), x509.SubjectAlternativeName(hosts))
    )
    return str(authority), str(own)
