"""Key stores and trust stores: bytes in, PEM out, because Python's `ssl` reads nothing else.

    the bytes                 type     what happens
    contain -----BEGIN        PEM      taken as it is
    begin with 30             PKCS12   decrypted in memory, by the library `cryptography`
    begin with FE ED FE ED    JKS      refused, with the command that converts it; the same for JCEKS

`ssl.keystore.type` is not asked.  Its default is JKS, but keytool has written PKCS12 since Java 9.  So many a file named
keystore.jks is PKCS12, and Java accepts it all the same.
"""

import re
import shlex
from typing import NamedTuple

BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]++)-----((?:[^-]|-(?!----))*)-----END \1-----")
JAVA_STORES = {b"\xfe\xed\xfe\xed": "JKS", b"\xce\xce\xce\xce": "JCEKS"}
DER_SEQUENCE = b"\x30"
INSTALL = "pip install 'mini-infra[kafka-tls]'"


class Store(NamedTuple):
    """The content of a store in PEM.  The key may still be encrypted, and its certificate comes first."""

    key: str
    certificates: str


def read_store(data: bytes, password: str, path: str) -> Store:
    """Return the content of the file `path`, whose bytes are `data`.  Raises ValueError with what to do."""
    if kind := JAVA_STORES.get(data[:4]):
        old, new = shlex.quote(path), shlex.quote(path.removesuffix(".jks") + ".p12")
        raise ValueError(
            f"this store is {kind}, and minikafka reads PKCS12 and PEM.  Convert it: "
            f"keytool -importkeystore -srckeystore {old} -destkeystore {new} -deststoretype PKCS12"
        )
    if b"-----BEGIN " in data:
        return read_pem(data.decode("latin-1"))
    if data.startswith(DER_SEQUENCE):
        return read_pkcs12(data, password)
    raise ValueError("this store is neither PEM nor PKCS12")


def read_pem(text: str) -> Store:
    """Return the keys and certificates in `text`.  It may be on one line, as a properties file joins its lines."""
    key = certificates = ""
    for label, body in BLOCK.findall(text.replace("\\n", "\n")):
        if ":" not in body:  # an old form of encrypted keys has header lines, which must stay as they are
            body = "\n" + "".join(f"{line}\n" for line in re.findall(".{1,64}", "".join(body.split())))
        block = f"-----BEGIN {label}-----{body}-----END {label}-----\n"
        if label.endswith("PRIVATE KEY"):
            key += block
        elif label == "CERTIFICATE":
            certificates += block
    return Store(key, certificates)


def read_pkcs12(data: bytes, password: str) -> Store:
    """Return the decrypted content of a PKCS12 store.  Raises ValueError."""
    try:
        from cryptography.exceptions import UnsupportedAlgorithm
        from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12
    except ImportError:
        raise ValueError(f"this store is PKCS12, which needs a library: {INSTALL}") from None
    try:
        key, own, others = pkcs12.load_key_and_certificates(data, password.encode() or None)
    except (ValueError, UnsupportedAlgorithm):
        raise ValueError("the store's password is wrong, or it is no PKCS12 that can be read") from None
    return Store(
        key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode() if key else "",
        "".join(each.public_bytes(Encoding.PEM).decode() for each in (own, *others) if each),
    )
