"""TLS contexts from Kafka's settings `ssl.*`, for accepting and for dialling.

Python's `ssl` loads a key only from a path.  A key that was decrypted must not be written to a disk, so the path is that
of a pipe: /dev/fd/N.  Linux and macOS both have these.

A *key store* holds our key and certificate, and a *trust store* the certificates that may sign those of peers.  `own` is the
settings as one listener sees them.  `with own.refusals:` collects an error and goes on, so that one start reports them all.

Source: Kafka `DefaultSslEngineFactory`, `SslChannelBuilder`; KIP-651 (PEM).
"""

import logging
import os
import re
import ssl
from collections.abc import Iterator
from contextlib import contextmanager

from minikafka.security.stores import Store, read_pem, read_store
from minikafka.settings.listener_settings import ListenerSettings

logger = logging.getLogger("minikafka.security")

VERSIONS = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}
CLIENT_AUTH = {"required": ssl.CERT_REQUIRED, "requested": ssl.CERT_OPTIONAL, "none": ssl.CERT_NONE}
SUITES_OF_TLS_1_3 = {"TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"}
# The settings that choose Java code, which minikafka cannot run.
OF_JAVA = ("ssl.engine.factory.class", "ssl.provider", "ssl.secure.random.implementation", "security.providers")
FILE_BYTES_MAX = 16 * 1024 * 1024
NAMES_NO_AUTHORITY = (
    ".  Unlike Kafka, this listener cannot tell a client which authorities it trusts, "
    "so the client's key store must have no certificate from another one"
)


class TellingHandshake(ssl.SSLObject):
    """TLS for one accepted connection.  It logs why a handshake failed, which the event loop keeps to itself."""

    def do_handshake(self) -> None:
        try:
            super().do_handshake()
        except ssl.SSLError as error:
            if error.errno == ssl.SSL_ERROR_SSL:  # the other errors only ask for more bytes
                is_certificate = isinstance(error, ssl.SSLCertVerificationError)
                logger.info("Failed TLS handshake: %s%s", error, NAMES_NO_AUTHORITY if is_certificate else "")
            raise


def accepting_context(own: ListenerSettings, client_auth: str) -> ssl.SSLContext:
    """Return the context of a listener.  Raises SettingError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.sslobject_class = TellingHandshake
    context.verify_mode = CLIENT_AUTH[client_auth]
    with own.refusals:
        limit_handshake(context, own, newest="TLSv1.3")
    with own.refusals:
        load_trust(context, own)
    if not load_key(context, own):
        raise own.refusal(
            "ssl.keystore.location", f"the listener {own.name} uses TLS, and needs a key and a certificate"
        )
    return context


def dialling_context(own: ListenerSettings) -> ssl.SSLContext:
    """Return the context of a client, or of a node that dials another.  Raises SettingError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    identification = own.get("ssl.endpoint.identification.algorithm").lower()
    if identification not in ("https", ""):
        raise own.refusal("ssl.endpoint.identification.algorithm", "expected https, or nothing to accept any host name")
    context.check_hostname = bool(identification)
    if (protocol := own.get("ssl.protocol")) not in (*VERSIONS, "TLS"):
        raise own.refusal("ssl.protocol", "expected TLSv1.2 or TLSv1.3")
    limit_handshake(context, own, newest="TLSv1.3" if protocol == "TLS" else protocol)
    load_trust(context, own)
    load_key(context, own)
    return context


def limit_handshake(context: ssl.SSLContext, own: ListenerSettings, newest: str) -> None:
    """Set the versions and cipher suites.  Versions before 1.2 are left out, as Java leaves them out."""
    own.refuse_java(OF_JAVA)
    versions = [name for name in VERSIONS if name in own.get("ssl.enabled.protocols") and name <= newest]
    if suites := set(own.get("ssl.cipher.suites")):
        # Each suite belongs to one version, so a version without a suite is off.
        of_version = {"TLSv1.2": suites - SUITES_OF_TLS_1_3, "TLSv1.3": suites & SUITES_OF_TLS_1_3}
        versions = [name for name in versions if of_version[name]]
        if "TLSv1.3" in versions and not suites >= SUITES_OF_TLS_1_3:
            all_three = ", ".join(sorted(SUITES_OF_TLS_1_3))
            raise own.refusal("ssl.cipher.suites", f"Python cannot choose among {all_three}: list all, or none")

        names = [openssl_name(suite) for suite in own.get("ssl.cipher.suites") if suite in of_version["TLSv1.2"]]
        context.set_ciphers("ALL")  # for a moment, to learn which suites OpenSSL has
        available = {cipher["name"] for cipher in context.get_ciphers()}
        if not available.issuperset(names):
            raise own.refusal("ssl.cipher.suites", "OpenSSL does not have all of these suites")
        context.set_ciphers(":".join(names) or "DEFAULT")

    if not versions:
        raise own.refusal("ssl.enabled.protocols", "neither TLSv1.2 nor TLSv1.3 is enabled and has a cipher suite")
    context.minimum_version = VERSIONS[versions[0]]
    context.maximum_version = VERSIONS[versions[-1]]


def openssl_name(suite: str) -> str:
    """Return OpenSSL's name for Java's: TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 is ECDHE-RSA-AES128-GCM-SHA256."""
    short = re.sub(r"^TLS_(RSA_WITH_)?|WITH_|CBC_|(?<=POLY1305)_SHA256|(?<=AES)_", "", suite)
    return short.replace("_", "-")


def load_trust(context: ssl.SSLContext, own: ListenerSettings) -> None:
    """Load the certificates that may sign those of peers.  Without a trust store, they are the system's."""
    name, store = store_of(own, "ssl.truststore.location", "ssl.truststore.password", "ssl.truststore.certificates")
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as in Java, a trusted certificate need not be a root
    if store is None:
        context.load_default_certs()
        return
    try:
        context.load_verify_locations(cadata=store.certificates or "none")  # an empty store must fail as unreadable
    except ssl.SSLError, TypeError:
        raise own.refusal(name, "this store has no certificate that can be read") from None


def load_key(context: ssl.SSLContext, own: ListenerSettings) -> bool:
    """Load our own key and certificate, and return whether there are any."""
    inline = ("ssl.keystore.key", "ssl.keystore.certificate.chain")
    name, store = store_of(own, "ssl.keystore.location", "ssl.keystore.password", *inline)
    if store is None:
        return False
    if not store.key or not store.certificates:
        raise own.refusal(name, "a key store needs a private key and its certificate")
    try:
        with piped(store.certificates) as certificates, piped(store.key) as key:
            context.load_cert_chain(certificates, key, own.get("ssl.key.password"))
    except (OSError, ValueError) as error:
        reason = (
            f"the key cannot be used: ssl.key.password may be wrong, or the certificate may be another key's ({error})"
        )
        raise own.refusal(name, reason) from None
    return True


def store_of(own: ListenerSettings, location: str, password: str, *inline: str) -> tuple[str, Store | None]:
    """Return the setting that holds a store, and the store.  It is in the file `location` or in the settings `inline`."""
    texts = [own.get(setting) for setting in inline]
    if any(texts):
        if own.get(location):
            raise own.refusal(location, f"{inline[0]} is set too: keep one of them")
        return inline[0], read_pem(" ".join(text for text in texts if text))
    if not (path := own.get(location)):
        return location, None
    try:
        return location, read_store(read_file(path), own.get(password), path, only_trusted="truststore" in location)
    except ValueError as error:
        raise own.refusal(location, str(error)) from None


def read_file(path: str) -> bytes:
    """Return the bytes of a file that a setting names.  Raises ValueError with the reason."""
    try:
        with open(path, "rb") as file:
            return file.read(FILE_BYTES_MAX)
    except OSError as error:
        raise ValueError(error.strerror) from None


@contextmanager
def piped(text: str) -> Iterator[str]:
    """Yield a path from which `text` can be read once.  Raises ValueError if it does not fit into a pipe."""
    reading, writing = os.pipe()
    data = text.encode()
    os.set_blocking(writing, False)
    written = os.write(writing, data)
    os.close(writing)
    try:
        if written < len(data):
            raise ValueError(f"it has more than {written} bytes")
        yield f"/dev/fd/{reading}"
    finally:
        os.close(reading)
