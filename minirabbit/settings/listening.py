"""Turns the settings of rabbitmq.conf into the addresses to listen on, with and without TLS."""

import ssl
from collections.abc import Iterable
from typing import Any

from minirabbit.settings.option_kinds import LOOPBACK, Address
from minirabbit.settings.security_options import DEPTH_MAX
from minirabbit.settings.typed_settings import RabbitSettings
from serving.dialling import dialling_context
from serving.listener import TLS_VERSIONS, Endpoint, ListenError, Tcp, Unix, tls_context

EVERYWHERE = ("*", "-::*")
LOOPBACKS = ("127.0.0.1", "-::1")
"""A leading dash marks an address as optional, because not every machine has IPv6."""
HOST_ALIASES = {"": EVERYWHERE, LOOPBACK: LOOPBACKS}

CIPHERS_OF_TLS_1_3 = {"TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"}
"""OpenSSL uses these for TLS 1.3, and Python cannot tell it otherwise."""


def endpoints_of(settings: RabbitSettings) -> list[Endpoint]:
    """The addresses of AMQP that the settings name.  Raises ListenError for a certificate that cannot be used."""
    endpoints = listening_on(settings.listeners_tcp.values())
    if settings.listeners_ssl:
        endpoints += listening_on(settings.listeners_ssl.values(), tls_of(settings))
    return endpoints


def listening_on(addresses: Iterable[Address], tls: ssl.SSLContext | None = None) -> list[Endpoint]:
    """The sockets for these addresses: one for each family of IP, where an address means both.

    `unix:` or `local:` before a path asks for a Unix socket, and its port means nothing.
    """
    endpoints: list[Endpoint] = []
    for address in addresses:
        kind, _, path = address.host.partition(":")
        if kind in ("unix", "local"):
            endpoints.append(Unix(path))
            continue
        hosts = HOST_ALIASES.get(address.host, (address.host,))
        endpoints += [Tcp(host, address.port, tls) for host in hosts]
    return endpoints


def tls_of(settings: RabbitSettings, group: str = "ssl_options") -> ssl.SSLContext:
    """TLS as one group of settings describes it: `ssl_options`, `management.ssl` or `prometheus.ssl`.  Raises ListenError.

    Versions before 1.2 are broken.  They are left out if a newer one is listed beside them.
    """

    def setting(name: str) -> Any:
        return getattr(settings, f"{group.replace('.', '_')}_{name}")

    listed = [version.lower() for version in setting("versions").values()]
    versions = [version for version in listed if version in TLS_VERSIONS] or listed

    ciphers = list(setting("ciphers").values())
    of_tls_1_3 = {cipher for cipher in ciphers if cipher.startswith("TLS_")}
    restricts_tls_1_3 = of_tls_1_3 and not of_tls_1_3.issuperset(CIPHERS_OF_TLS_1_3)
    if restricts_tls_1_3 and versions != ["tlsv1.2"]:
        all_three = ", ".join(sorted(CIPHERS_OF_TLS_1_3))
        raise ListenError(
            f"TLS: the ciphers of TLS 1.3 cannot be chosen here: list {all_three}, or allow tlsv1.2 alone"
        )

    context = tls_context(
        certificate=setting("certfile"),
        key=setting("keyfile"),
        key_password=setting("password"),
        authorities=setting("cacertfile"),
        clients=whose_certificates(setting("verify"), setting("fail_if_no_peer_cert")),
        ciphers=":".join(cipher for cipher in ciphers if cipher not in of_tls_1_3),
        protocols=" ".join(versions),
        prefer_server_ciphers=setting("honor_cipher_order"),
        dh_parameters=settings.ssl_options_dhfile if group == "ssl_options" else "",
    )
    if context.verify_mode != ssl.CERT_NONE and setting("depth") < DEPTH_MAX:
        limit_depth(context, setting("depth"))
    return context


def cluster_tls(settings: RabbitSettings) -> tuple[ssl.SSLContext | None, ssl.SSLContext | None]:
    """Return the TLS contexts for accepting and for dialling other members, if TLS is set up.  Raises ListenError.

    Both ends must show a certificate of the authority.  Its host name is not checked, because the handshake of the link
    names the members.
    """
    certificate = settings.cluster_certfile
    key = settings.cluster_keyfile
    authority = settings.cluster_cacertfile
    if not certificate:
        return None, None
    accepting = tls_context(certificate=certificate, key=key, authorities=authority)
    dialling = dialling_context(checks="authority", authorities=authority, certificate=certificate, key=key)
    return accepting, dialling


def limit_depth(context: ssl.SSLContext, depth: int) -> None:
    """Refuse clients whose chain of certificates has more than `depth` intermediate authorities.

    Python cannot pass this limit to OpenSSL, so the chain is checked at the end of the handshake.
    """

    class CheckedConnection(ssl.SSLObject):
        def do_handshake(self) -> None:
            super().do_handshake()
            chain = self.get_verified_chain()
            if len(chain) > depth + 2:  # the client's own certificate and the root do not count
                raise ssl.SSLCertVerificationError(f"the client's chain has more than {depth} intermediate authorities")

    context.sslobject_class = CheckedConnection

    # A resumed session shows no chain, so a refused client must get no ticket to resume with.
    context.options |= ssl.OP_NO_TICKET
    context.num_tickets = 0


def whose_certificates(verify: str, demanded: bool) -> str:
    """Which clients have to show a certificate, in the words of `tls_context`."""
    if verify != "verify_peer":
        return "no"
    return "yes" if demanded else "optional"
