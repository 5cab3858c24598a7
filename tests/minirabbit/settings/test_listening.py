"""Which clients the settings of TLS admit, on the port of AMQP and on those of HTTP alike."""

import ssl
from contextlib import suppress
from pathlib import Path

import pytest

from minirabbit.settings.listening import tls_of
from minirabbit.settings.options import OPTIONS
from minirabbit.settings.security_options import TLS_GROUPS
from serving.readers import read_rabbitmq_conf
from tests.certificates import make_certificate


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    """A root, a client that it has signed, and a client below an intermediate authority."""
    folder = tmp_path_factory.mktemp("certificates")
    root = make_certificate(folder, "root")
    intermediate = make_certificate(folder, "intermediate", root)
    far = make_certificate(folder, "far", intermediate)
    Path(far[0]).write_text(Path(far[0]).read_text() + Path(intermediate[0]).read_text())
    return {"root": root, "near": make_certificate(folder, "near", root), "far": far}


def admits(server_context, client_context):
    """Shake hands in memory, and return whether the server has accepted the client."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_context.wrap_bio(to_client, to_server, server_hostname="localhost")
    server = server_context.wrap_bio(to_server, to_client, server_side=True)
    while True:
        with suppress(ssl.SSLWantReadError):
            client.do_handshake()
        try:
            server.do_handshake()
        except ssl.SSLWantReadError:
            continue
        except ssl.SSLError:
            return False
        return True


@pytest.mark.heavy
@pytest.mark.parametrize("group", TLS_GROUPS)
@pytest.mark.parametrize(
    ("lines", "client", "admitted"),
    [
        ([], None, True),
        (["verify = verify_peer"], None, False),
        (["verify = verify_peer", "fail_if_no_peer_cert = false", "depth = 0"], None, True),
        (["verify = verify_peer"], "far", True),
        (["verify = verify_peer", "depth = 1"], "far", True),
        (["verify = verify_peer", "depth = 0"], "far", False),
        (["verify = verify_peer", "depth = 0"], "near", True),
        (["versions.1 = tlsv1.3"], None, False),
        (["ciphers.1 = ECDHE-ECDSA-AES128-GCM-SHA256"], None, False),
    ],
)
def test_a_client_is_admitted_as_the_settings_say(certificates, group, lines, client, admitted):
    root, key = certificates["root"]
    lines = [f"certfile = {root}", f"keyfile = {key}", f"cacertfile = {root}", *lines]
    settings = OPTIONS.load(read_rabbitmq_conf("\n".join(f"{group}.{line}" for line in lines)))
    context = ssl.create_default_context(cafile=root)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers("ECDHE-ECDSA-AES256-GCM-SHA384")
    if client:
        context.load_cert_chain(*certificates[client])
    assert admits(tls_of(settings, group), context) is admitted
    assert settings.without_effect == []
