"""The addresses at which clients connect: what redis.conf says about them, and how CONFIG SET changes them.

    bind         the addresses for TCP; without any there is no TCP
    port         the port on each of them; 0 means none
    tls-port     the port for TLS on each of them; 0 means none
    unixsocket   the path of a Unix socket, which cannot change while the server runs

When CONFIG SET changes an address, a port or a rule of TLS, new clients find the server at its new address.  Clients that
are connected stay connected.  If the server cannot listen there, the command fails and nothing changes.

Source: Redis 7.2 `config.c`, applyBind, updatePort, applyTlsCfg; `server.c`, listenToPort.
"""

import logging
import ssl
from functools import partial
from typing import Any

from miniredis.settings.typed_settings import RedisSettings
from serving.dialling import dialling_context
from serving.listener import Endpoint, Listener, ListenError, Tcp, Unix, shown, tls_context

logger = logging.getLogger("miniredis")

TLS_FILES = ("tls-cert-file", "tls-key-file", "tls-key-file-pass", "tls-ca-cert-file", "tls-ca-cert-dir",
             "tls-dh-params-file")  # fmt: skip
TLS_RULES = ("tls-auth-clients", "tls-protocols", "tls-ciphers", "tls-prefer-server-ciphers")


def endpoints_of(settings: RedisSettings) -> list[Endpoint]:
    """Return the endpoints that the settings name.  Raises ListenError if the settings of TLS cannot be used."""
    endpoints: list[Endpoint] = []
    if settings.port:
        endpoints += [Tcp(host, settings.port) for host in settings.bind]
    if settings.tls_port:
        context = tls_context(
            certificate=settings.tls_cert_file,
            key=settings.tls_key_file,
            key_password=settings.tls_key_file_pass,
            authorities=settings.tls_ca_cert_file,
            authorities_dir=settings.tls_ca_cert_dir,
            clients=settings.tls_auth_clients,
            ciphers=settings.tls_ciphers,
            protocols=settings.tls_protocols,
            prefer_server_ciphers=settings.tls_prefer_server_ciphers,
            dh_parameters=settings.tls_dh_params_file,
        )
        endpoints += [Tcp(host, settings.tls_port, context) for host in settings.bind]
    if settings.unixsocket:
        endpoints.append(Unix(settings.unixsocket, settings.unixsocketperm or None))
    return endpoints


def outgoing_options(settings: RedisSettings, with_tls: bool | None = None) -> dict[str, Any]:
    """Return the keywords of `create_connection`.  Raises OSError if the files of TLS cannot be used.

    with_tls   MIGRATE passes `tls-cluster` here.  A replica passes nothing, and then `tls-replication` decides
    """
    options: dict[str, Any] = {}
    if settings.bind_source_addr:
        options["local_addr"] = settings.bind_source_addr, 0

    speaks_tls = settings.tls_replication if with_tls is None else with_tls
    if speaks_tls:
        if not (settings.tls_ca_cert_file or settings.tls_ca_cert_dir):
            raise OSError(f"tls-{'cluster' if with_tls else 'replication'} needs tls-ca-cert-file or tls-ca-cert-dir")
        has_client_files = bool(settings.tls_client_cert_file)
        options["ssl"] = context = dialling_context(
            checks="authority",  # as in Redis, the name in the master's certificate does not matter
            authorities=settings.tls_ca_cert_file or None,
            authorities_dir=settings.tls_ca_cert_dir or None,
            certificate=settings.tls_client_cert_file or settings.tls_cert_file or None,
            key=settings.tls_client_key_file if has_client_files else settings.tls_key_file,
            key_password=settings.tls_client_key_file_pass if has_client_files else settings.tls_key_file_pass,
        )
        if settings.tls_protocols.lower().split() == ["tlsv1.3"]:
            context.minimum_version = ssl.TLSVersion.TLSv1_3
    return options


def follow(listener: Listener, settings: RedisSettings) -> None:
    """Make `listener` move whenever CONFIG SET changes where it should listen, and how."""
    listener.use_keepalive(settings.tcp_keepalive)
    settings.on_change(lambda changed: listener.use_keepalive(changed.tcp_keepalive), "tcp-keepalive")
    for name in ("bind", "port", "tls-port"):
        settings.on_change(partial(_move, listener, refusal=REFUSALS[name]), name)

    def reload_certificate(changed: RedisSettings) -> None:
        if changed.tls_port:
            _move(listener, changed, REFUSED_TLS)

    settings.on_change(reload_certificate, *TLS_FILES, *TLS_RULES)


REFUSED_TLS = "Unable to update TLS configuration. Check server logs."
REFUSALS = {
    "bind": "Failed to bind to specified addresses.",
    "port": "Unable to listen on this port. Check server logs.",
    "tls-port": "Unable to listen on this port. Check server logs.",
}


def _move(listener: Listener, settings: RedisSettings, refusal: str) -> None:
    """Listen where `settings` say.  If that fails, the log gets the reason, and the client reads `refusal` (ValueError)."""
    try:
        endpoints = endpoints_of(settings)
    except ListenError as error:
        logger.warning("%s", error)
        raise ValueError(REFUSED_TLS) from None
    before = list(listener.addresses)
    try:
        listener.move(endpoints)
    except ListenError as error:
        logger.warning("%s", error)
        raise ValueError(refusal) from None
    if listener.addresses != before:
        logger.info("Listening on %s", ", ".join(map(shown, listener.addresses)) or "nothing")
