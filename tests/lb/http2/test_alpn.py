"""HTTP/2 through mode tcp, where the balancer ends or begins TLS.  gRPC insists on ALPN there."""

import ssl

import pytest

from lb.config.configuration import ConfigError
from lb.config.reading import read_configuration
from lb.machine import files_in
from tests.lb.rig import on_sockets, request, serving

TCP, H2 = 'mode = "tcp"\n', 'tls.alpn = "h2"\n'


@pytest.mark.heavy
@pytest.mark.parametrize(("key", "chosen"), [(H2, "h2"), ("", None)])
@on_sockets
async def test_both_handshakes_choose_the_protocol_that_alpn_names(rig, key, chosen):
    server, client = serving(rig), ssl.create_default_context(cafile=rig.folder / "a.test.pem")
    for context in server, client:
        context.set_alpn_protocols(["http/1.1", "h2"])
    origin = await rig.origin(ssl=server)
    await rig.start(f'{TCP}{key}tls.certificate = "a.test.pem"', f"{key}tls.verify = false")
    peer = await rig.connect(ssl=client, server_hostname="a.test")
    await peer.ask(request())
    sessions = [each.writer.get_extra_info("ssl_object") for each in (peer, origin.peers[0])]
    assert [each.selected_alpn_protocol() for each in sessions] == [chosen] * 2


@pytest.mark.parametrize(
    ("listener", "pool", "reason"),
    [
        (H2, "", "no effect in mode http; mode http negotiates h2"),
        ("", H2, "a pool with http2 = true"),
        (TCP, "http2 = true", "no effect in mode tcp"),
        (TCP + "http2 = true", "", 'needs alpn = "h2"'),
        (TCP + 'alpn = "h2"', "", "belongs in the tls table"),
        (TCP, 'tls.alpn = "h2,http/1.1"', "the name of one protocol"),
        (TCP, H2 + 'check.path = "/"', "a check speaks HTTP/1.1"),
        (TCP + '[[listeners]]\nlisten = 3\npool = "web"', H2, "uses this pool too"),
    ],
)
def test_a_protocol_that_would_not_be_spoken_is_a_mistake(tmp_path, listener, pool, reason):
    content = f'[[listeners]]\nlisten = 1\npool = "web"\n{listener}\n[pools.web]\nbackends = [2]\n{pool}'
    with pytest.raises(ConfigError, match=reason):
        read_configuration(content, files_in(tmp_path))
