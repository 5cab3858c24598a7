"""The HTTP sites beside the broker: the management API with its page, and the metrics for Prometheus.

They use aiohttp.  Importing it takes more time and memory than starting the whole broker, and many brokers never get an
HTTP request.  So the ports are bound at the start, and a site is built when somebody connects for the first time:

    start ── listen ──────────── the first connection ── import, build ── the site accepts it, and all that follow
               └ a taken port is noticed now

Importing goes on beside the event loop in a thread, so clients of the broker do not wait for it.
"""

import asyncio
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from importlib import import_module
from ssl import SSLContext
from typing import Any, NamedTuple

from minirabbit.settings.listening import tls_of
from minirabbit.settings.option_kinds import LOOPBACK
from minirabbit.settings.typed_settings import RabbitSettings
from serving.background import Background
from serving.listener import EVERYWHERE, ListenError, listen_error, shown
from serving.taken_ports import check_port

BACKLOG = 128


class SiteConfig(NamedTuple):
    """The address of a site, and the module that builds it.

    name     what people find there, for the log
    module   its `make_site(server)` returns the `serving.site.Site`
    """

    name: str
    module: str
    host: str
    port: int
    tls: SSLContext | None = None


def site_configs(settings: RabbitSettings) -> list[SiteConfig]:
    """The sites that the settings ask for.  Raises ListenError for a certificate that cannot be used."""
    management = "Management", "minirabbit.management.site"
    configs = []
    if settings.management_tcp_port is not None:
        configs.append(SiteConfig(*management, settings.management_tcp_ip, settings.management_tcp_port))
    if settings.management_ssl_port is not None:
        tls = tls_of(settings, "management.ssl")
        configs.append(SiteConfig(*management, settings.management_ssl_ip, settings.management_ssl_port, tls))
    metrics = "Metrics", "minirabbit.management.metrics"
    if settings.prometheus_tcp_port is not None:
        configs.append(SiteConfig(*metrics, settings.prometheus_tcp_ip, settings.prometheus_tcp_port))
    if settings.prometheus_ssl_port is not None:
        tls = tls_of(settings, "prometheus.ssl")
        configs.append(SiteConfig(*metrics, settings.prometheus_ssl_ip, settings.prometheus_ssl_port, tls))
    return configs


class Site:
    """One site: a bound socket, and the application that is built at the first connection."""

    def __init__(self, server: object, config: SiteConfig, background: Background) -> None:
        """Listen.  Raises AddressInUse, ListenError."""
        self.server = server
        self.config = config
        self._background = background
        self._stop: Callable[[], Any] | None = None
        bind = EVERYWHERE.get(config.host, config.host)
        try:
            family = socket.AF_INET6 if ":" in bind else socket.AF_INET
            check_port(bind, config.port)
            self._socket = socket.create_server((bind, config.port), family=family, backlog=BACKLOG)
        except OSError as error:
            raise listen_error(error, shown((config.host, config.port)), config.name.lower()) from None
        self._socket.setblocking(False)
        host, port = self._socket.getsockname()[:2]
        self.address: tuple[str, int] = (host, port)
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._socket, self._first_connection)

    def _first_connection(self) -> None:
        self._loop.remove_reader(self._socket)
        _, port = self.address
        self._background.start(self._open(), f"site on port {port}")

    async def _open(self) -> None:
        """Build the site and let it accept; the connection that woke us still waits in the kernel."""
        module = await asyncio.to_thread(import_module, self.config.module)
        if self._socket.fileno() < 0:  # the server has stopped during the import
            return
        site = module.make_site(self.server)
        self._stop = site.stop
        await site.start_on(self._socket, self.config.tls)

    def __str__(self) -> str:
        return f"{self.config.name} on http{'s' if self.config.tls else ''}://{shown(self.address)}"

    async def stop(self) -> None:
        """Close the site and its port."""
        if self._stop is not None:
            await self._stop()  # closes the socket too
        else:
            self.give_up()

    def give_up(self) -> None:
        """Close the port; nobody has connected yet."""
        self._loop.remove_reader(self._socket)
        self._socket.close()


def open_sites(server: object, background: Background, configs: Sequence[SiteConfig]) -> list[Site]:
    """Bind the ports of all sites; if one fails, close the others.  Raises AddressInUse, ListenError."""
    sites: list[Site] = []
    try:
        for config in configs:
            sites.append(Site(server, config, background))

        # `localhost` also means ::1, which needs a socket of its own.
        on_localhost = [site for site in sites if site.config.host == LOOPBACK]
        for site in on_localhost:
            _, port = site.address
            with suppress(ListenError):  # the machine has no IPv6, or another program has that address
                sites.append(Site(server, site.config._replace(host="::1", port=port), background))
    except BaseException:
        for site in sites:
            site.give_up()
        raise
    return sites
