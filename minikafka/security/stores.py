"""Key stores and trust stores: bytes in, PEM out, because Python's `ssl` reads nothing else.

    the bytes                 type     what happens
    contain -----BEGIN        PEM      taken as it is
    begin with 30             PKCS12   decrypted in memory, by the library `cryptography`
    begin with FE ED FE ED    JKS      refused, with the command that converts it; the same for JCEKS

A key store holds a private key, its certificate, and the *chain* of authorities that have signed that.  A trust store holds
the certificates that are trusted to sign those of peers.

`ssl.keystore.type` is ignored.  Its default is JKS, but keytool has written PKCS12 since Java 9.  So many a file named
keystore.jks is PKCS12, and Java accepts it all the same.
"""

import logging
import re
import shlex
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.serialization.pkcs12 import PKCS12Certificate

logger = logging.getLogger("minikafka.security")

# One block of PEM.  The groups are its label, such as CERTIFICATE, and its body, which reaches to the next five dashes.
BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]++)-----((?:[^-]|-(?!----))*)-----END \1-----")
JAVA_STORES = {b"\xfe\xed\xfe\xed": "JKS", b"\xce\xce\xce\xce": "JCEKS"}
DER_SEQUENCE = b"\x30"
INSTALL = "pip install cryptography"


class Store(NamedTuple):
    """The content of a store in PEM.  The key may still be encrypted, and its certificate comes first."""

    key: str
    certificates: str


def read_store(data: bytes, password: str, path: str, only_trusted: bool = False) -> Store:
    """Return the content of the file `path`, whose bytes are `data`.  Raises ValueError with what to do.

    only_trusted   leave out the certificates that Java does not trust if this is a trust store
    """
    if kind := JAVA_STORES.get(data[:4]):
        old = shlex.quote(path)
        new = shlex.quote(path.removesuffix(".jks") + ".p12")
        raise ValueError(
            f"this store is {kind}, and minikafka reads PKCS12 and PEM.  Convert it: "
            f"keytool -importkeystore -srckeystore {old} -destkeystore {new} -deststoretype PKCS12"
        )
    if b"-----BEGIN " in data:
        return read_pem(data.decode("latin-1"))
    if data.startswith(DER_SEQUENCE):
        return read_pkcs12(data, password, only_trusted)
    raise ValueError("this store is neither PEM nor PKCS12")


def read_pem(text: str) -> Store:
    """Return the keys and certificates in `text`.  It may be on one line, as a properties file joins its lines."""
    key = ""
    certificates = ""
    for label, body in BLOCK.findall(text.replace("\\n", "\n")):
        if ":" not in body:  # an old form of encrypted keys has header lines, which must stay as they are
            unbroken = "".join(body.split())
            lines = re.findall(".{1,64}", unbroken)
            body = "\n" + "".join(f"{line}\n" for line in lines)
        block = f"-----BEGIN {label}-----{body}-----END {label}-----\n"
        if label.endswith("PRIVATE KEY"):
            key += block
        elif label == "CERTIFICATE":
            certificates += block
    return Store(key, certificates)


def read_pkcs12(data: bytes, password: str, only_trusted: bool) -> Store:
    """Return the decrypted content of a PKCS12 store.  Raises ValueError."""
    try:
        from cryptography.exceptions import UnsupportedAlgorithm
        from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12
    except ImportError:
        raise ValueError(f"this store is PKCS12, which needs a library: {INSTALL}") from None
    try:
        store = pkcs12.load_pkcs12(data, password.encode() or None)
    except ValueError, UnsupportedAlgorithm:
        raise ValueError("the store's password is wrong, or it is no PKCS12 that can be read") from None

    key = store.key
    own = store.cert
    others = store.additional_certs
    if only_trusted and own:
        others = _entries_beside(own, others)
    key_pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()) if key else b""
    certificates = [each.certificate.public_bytes(Encoding.PEM) for each in (own, *others) if each]
    return Store(key_pem.decode(), b"".join(certificates).decode())


def _entries_beside(own: PKCS12Certificate, others: list[PKCS12Certificate]) -> list[PKCS12Certificate]:
    """Return those of `others` that were added as trusted *entries*, and are not just *links* in the chain of `own`.

    Java marks a trusted entry with an attribute that the library does not show.  But an entry has an alias, and keytool
    stores an authority twice if it is both a link and an entry.  In doubt, a certificate counts as a link.
    """

    def has_alias(each: PKCS12Certificate) -> bool:
        # keytool writes aliases in lower case, and calls a link by its subject, such as CN=ca.
        return each.friendly_name is not None and not re.match(rb"[A-Z0-9.]+=", each.friendly_name)

    rest = sorted(others, key=has_alias)  # of two copies, the one without an alias is then removed as the link
    last = own.certificate
    while last.issuer != last.subject:  # follow the chain up to its root, which has signed itself
        links = [each for each in rest if each.certificate.subject == last.issuer]
        if not links:
            break
        rest.remove(links[0])
        last = links[0].certificate
    entries = list(filter(has_alias, rest))
    if others and not entries:
        logger.warning(
            "A trust store holds a key.  Its certificate is trusted, but the authorities in its chain are not.  "
            "To trust them, put them into a trust store without a key"
        )
    return entries
