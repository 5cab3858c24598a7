"""Certificates for localhost, created by openssl."""

import shutil
import subprocess

import pytest

needs_openssl = pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl makes the certificate")


def make_certificate(folder, name="localhost", issuer=None):
    """The paths of the certificate and its key.  `issuer` is such a pair that signs it; each may sign others."""
    certificate, key = str(folder / f"{name}.pem"), str(folder / f"{name}.key")
    new_key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", key)
    names = ("-subj", f"/CN={name}", "-addext", "subjectAltName=DNS:localhost")
    signer = ("-CA", issuer[0], "-CAkey", issuer[1]) if issuer else ()
    command = ("openssl", "req", "-x509", *new_key, *names, *signer, "-days", "2", "-out", certificate)
    subprocess.run(command, check=True, capture_output=True)
    return certificate, key
