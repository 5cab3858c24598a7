"""The TLS context with which one of our servers dials another server.  `tls_context` in listener.py is for accepting.

The caller says what is checked about the certificate of the other side:

    "host name"    an authority has signed it, and it names the host that was dialled, as a browser demands
    "authority"    one of the given authorities has signed it, for any name
    "nothing"      the connection is encrypted, but anybody may be at its other end

If no authority is given, "host name" trusts those of the system.  "authority" never does, since anybody can get a
certificate for some name from them.
"""

import ssl
from typing import Literal


def dialling_context(
    *,
    checks: Literal["host name", "authority", "nothing"],
    authorities: str | None = None,
    authorities_dir: str | None = None,
    certificate: str | None = None,
    key: str | None = None,
    key_password: str | None = None,
) -> ssl.SSLContext:
    """Return a client's TLS context, loaded from files.

    authorities    the CAs that may sign the other side's certificate, PEM;  authorities_dir: the same as a hashed folder
    certificate    our own chain, PEM, if the other side asks for one;  key, key_password: its key

    Raises OSError.  It has a `filename` only if our own certificate or its key cannot be used.
    """
    if checks == "authority":
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(authorities, authorities_dir)
    else:
        context = ssl.create_default_context(cafile=authorities, capath=authorities_dir)
        # Python sets this flag, which refuses a CA from a plain `openssl req -x509`: it has no key usage.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.check_hostname = checks == "host name"
    context.verify_mode = ssl.CERT_NONE if checks == "nothing" else ssl.CERT_REQUIRED
    if certificate is not None:
        try:
            context.load_cert_chain(certificate, key, key_password)
        except OSError as error:
            error.filename = f"{certificate} with the key in {key or certificate}"
            raise
    return context
