"""What the dialling side of TLS accepts.  tests/contracts/test_trust.py asks each server whom it trusts."""

import ssl
from contextlib import suppress

import pytest
from cryptography import x509

from ratelimit.stores.redis_address import RedisAddress
from serving.dialling import dialling_context
from serving.listener import tls_context
from tests.certificates import make_certificate


def accepts(client, server, host):
    """Return whether the client completes a handshake in memory."""
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = client.wrap_bio(back, there, server_hostname=host), server.wrap_bio(there, back, server_side=True)
    try:
        for end in ends * 3:
            with suppress(ssl.SSLWantReadError):
                end.do_handshake()
    except ssl.SSLCertVerificationError:
        return False
    return ends[0].version() is not None


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("checks", "accepted"),
    [("host name", [True, False, False]), ("authority", [True, True, False]), ("nothing", [True, True, True])],
)
def test_the_right_server_another_name_and_another_authority(tmp_path, monkeypatch, checks, accepted):
    chosen, of_the_system = make_certificate(tmp_path, "chosen"), make_certificate(tmp_path, "system")
    monkeypatch.setenv("SSL_CERT_FILE", str(of_the_system[0]))
    client = dialling_context(checks=checks, authorities=str(chosen[0]))

    def server(issuer):
        certificate, key = make_certificate(tmp_path, "server", issuer)
        return tls_context(certificate=str(certificate), key=str(key), clients="no")

    cases = (chosen, "localhost"), (chosen, "elsewhere"), (of_the_system, "localhost")
    assert [accepts(client, server(issuer), host) for issuer, host in cases] == accepted


@pytest.mark.parametrize("authorities", [None, ""])
def test_the_systems_authorities_are_never_trusted_for_any_name(authorities):
    with pytest.raises((TypeError, OSError)):
        dialling_context(checks="authority", authorities=authorities)


def test_only_an_error_in_our_own_files_has_a_filename(tmp_path):
    absent = str(tmp_path / "absent.pem")
    with pytest.raises(OSError) as theirs:
        dialling_context(checks="host name", authorities=absent)
    with pytest.raises(OSError) as ours:
        dialling_context(checks="nothing", certificate=absent)
    assert (theirs.value.filename, ours.value.filename) == (None, f"{absent} with the key in {absent}")


DIALLERS = {
    "host name": lambda authority: dialling_context(checks="host name", authorities=authority),
    "authority": lambda authority: dialling_context(checks="authority", authorities=authority),
    "the limiter's Redis": lambda authority: RedisAddress.parse(f"rediss://localhost?ca={authority}").context(),
}


@pytest.mark.parametrize("dialler", DIALLERS)
def test_an_authority_without_key_usage_is_accepted_on_every_python(tmp_path, monkeypatch, dialler):
    """`openssl req -x509` makes such a CA, and Python's default context refuses it."""
    with monkeypatch.context() as patch:
        add_extension = x509.CertificateBuilder.add_extension

        def skip_key_usage(builder, extension, critical):
            return builder if isinstance(extension, x509.KeyUsage) else add_extension(builder, extension, critical)

        patch.setattr(x509.CertificateBuilder, "add_extension", skip_key_usage)
        authority = make_certificate(tmp_path, "authority")
    certificate, key = make_certificate(tmp_path, "server", authority)
    server = tls_context(certificate=certificate, key=key, clients="no")
    trusted = authority[0], make_certificate(tmp_path, "another")[0]
    assert [accepts(DIALLERS[dialler](each), server, "localhost") for each in trusted] == [True, False]
