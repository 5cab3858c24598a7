"""A self-signed certificate for localhost, created by openssl."""

import shutil
import subprocess

import pytest

needs_openssl = pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl makes the certificate")


def make_certificate(folder):
    """The paths of the certificate and its key."""
    certificate, key = str(folder / "certificate.pem"), str(folder / "key.pem")
    new_key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", key)
    names = ("-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost")
    command = ("openssl", "req", "-x509", *new_key, *names, "-days", "2", "-out", certificate)
    subprocess.run(command, check=True, capture_output=True)
    return certificate, key
