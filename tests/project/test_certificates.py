"""The certificates of the tests work on every Python that the project supports."""

import ssl

import pytest

from tests.certificates import handshake, make_certificate


@pytest.mark.parametrize("issuers", [0, 1, 2])
def test_a_chain_passes_the_strict_checks_of_python_3_13(tmp_path, issuers):
    chain = [make_certificate(tmp_path, "root")]
    for number in range(issuers):
        chain.append(make_certificate(tmp_path, f"below {number}", chain[-1]))
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server.load_cert_chain(*chain[-1])
    client.verify_flags |= ssl.VERIFY_X509_STRICT
    for certificate, _ in chain[:-1] or chain:
        client.load_verify_locations(certificate)
    assert handshake(server, client).version() == "TLSv1.3"
