"""Certificates for tests.  They pass the strict checks of X.509 that Python makes by default."""

import ssl
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

SIGNS_HANDSHAKES_AND_CERTIFICATES = x509.KeyUsage(
    digital_signature=True,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=False,
    encipher_only=False,
    decipher_only=False,
)


def make_certificate(folder, name="localhost", issuer=None, host="localhost"):
    """Write a new certificate for `host` to NAME.pem and its key to NAME.key, and return both paths.

    `issuer` is such a pair of paths, and signs the certificate.  Without an issuer it signs itself.  Each may sign others.
    """
    key, subject = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string(f"CN={name}")
    signer, signer_name = key, subject
    if issuer:
        signer_name = x509.load_pem_x509_certificate(Path(issuer[0]).read_bytes()).subject
        signer = load_pem_private_key(Path(issuer[1]).read_bytes(), None)
    now = datetime.now(UTC)
    valid = now - timedelta(hours=1), now + timedelta(days=2)
    certificate = (
        x509.CertificateBuilder(signer_name, subject, key.public_key(), x509.random_serial_number(), *valid)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), critical=False)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(SIGNS_HANDSHAKES_AND_CERTIFICATES, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), critical=False)
        .sign(signer, hashes.SHA256())
    )
    certificate_file, key_file = folder / f"{name}.pem", folder / f"{name}.key"
    certificate_file.write_bytes(certificate.public_bytes(Encoding.PEM))
    key_file.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return str(certificate_file), str(key_file)


def with_its_key(certificate, key):
    """Move the key into the file of its certificate, and return the path of that file."""
    certificate, key = Path(certificate), Path(key)
    certificate.write_bytes(key.read_bytes() + certificate.read_bytes())
    key.unlink()
    return certificate


def self_signed(folder, host):
    """Write a new certificate for `host` that signs itself to HOST.pem, together with its key, and return that path."""
    return with_its_key(*make_certificate(folder, host, host=host))


def handshake(accepting, dialling, host="localhost"):
    """Let two contexts shake hands in memory, and return the server's end of the connection.  Raises SSLError."""
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = dialling.wrap_bio(back, there, server_hostname=host), accepting.wrap_bio(there, back, server_side=True)
    for end in ends * 3:
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()
    assert ends[1].version()
    return ends[1]
