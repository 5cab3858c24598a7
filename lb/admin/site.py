"""The admin port.

    GET    /                                                  the page
    GET    /api/status                                        all that the page shows, as JSON
    POST   /api/pools/{pool}/backends/{address}/{command}     drain, disable, enable
    POST   /api/pools/{pool}/{command}                        failover, failback
    POST   /api/cache/purge?url={pattern}                     a URL or a path, which may end with *
    POST   /api/reload
    GET    /metrics, /health

The rules against web pages are stricter than those of serving/site.py, because they hold for every client and method.  A
request from another origin is refused.  Without a password, a request for a foreign host name is refused too.
"""

import asyncio
import base64
import hmac
import logging
from importlib import resources

from aiohttp import web

from ratelimit.matching.client_address import without_port
from serving.admin import Admin, Handler
from serving.listener import AddressInUse, shown
from serving.site import Guard, host_of, is_from_another_site

from ..backend import Mode
from ..options import LOOPBACK
from ..pool import Pool
from ..server import Server
from .metrics import metrics_of
from .status import status_of

logger = logging.getLogger("lb")

MODES: dict[str, Mode] = {"drain": "draining", "disable": "disabled", "enable": "enabled"}
PAGE = {
    "/": ("index.html", "text/html"),
    "/page.js": ("page.js", "text/javascript"),
    "/page.css": ("page.css", "text/css"),
}
POLICY = {"Content-Security-Policy": "default-src 'self'; img-src data:; frame-ancestors 'none'"}


class AdminSite:
    """The HTTP server beside one balancer.  `source` is the path of its configuration, or ""."""

    def __init__(self, server: Server, source: str) -> None:
        self._server = server
        self._source = source
        routes: list[tuple[str, str, Handler]] = [
            *(("GET", path, self._get_page) for path in PAGE),
            ("GET", "/api/status", self._get_status),
            # The path of a Unix socket may have a brace, which aiohttp's own pattern for a variable would not match.
            ("POST", "/api/pools/{pool}/backends/{address:[^/]+}/{command:drain|disable|enable}", self._post_backend),
            ("POST", "/api/pools/{pool}/{command:failover|failback}", self._post_pool),
            ("POST", "/api/cache/purge", self._post_purge),
            ("POST", "/api/reload", self._post_reload),
        ]
        # Two guards share the paths.  The usual one against web pages checks only /health, and `_guard` all others.
        self._browsers = Guard(server.settings.allowed_hosts, is_exempt=lambda request: request.path != "/health")
        self.http = Admin(
            "lb", metrics_of(server), self._health_error, routes, guard=self._guard, browsers=self._browsers
        )

    async def start(self) -> None:
        """Listen.  Raises ListenError, unless it is only the default port that another balancer has taken."""
        settings = self._server.settings
        try:
            await self.http.start(settings.admin_bind, settings.admin_port)
        except AddressInUse as error:
            if "admin-port" in settings.where:  # the user has set it
                raise
            logger.warning("This balancer has no page and takes no commands, since %s.  Set admin-port", error)
        else:
            logger.info("The page is at http://%s/", shown(self.http.address or ""))

    async def stop(self) -> None:
        """Stop listening."""
        await self.http.stop()

    def _health_error(self) -> str | None:
        return "stopping" if self._server.shared.clients.stopping else None

    def _guard(self, request: web.Request) -> None:
        """Raise the HTTP error for a request that must not be served."""
        password = self._server.settings.admin_password
        if request.path == "/health":
            return
        if is_from_another_site(request):
            raise web.HTTPForbidden(text="Requests from other sites are refused.")

        if password:
            if not hmac.compare_digest(_password_in(request), password.encode()):
                challenge = {"WWW-Authenticate": 'Basic realm="lb"'}
                raise web.HTTPUnauthorized(text="The admin password is needed.", headers=challenge)
        elif without_port(request.host) not in LOOPBACK and not self._browsers.allows(host_of(request)):
            raise web.HTTPForbidden(
                text="Without admin-password, this port answers only as localhost, 127.0.0.1 or a name in allowed-hosts."
            )

    async def _get_page(self, request: web.Request) -> web.Response:
        name, kind = PAGE[request.path]
        content = resources.files(__package__).joinpath("page", name).read_bytes()
        return web.Response(body=content, content_type=kind, charset="utf-8", headers=POLICY)

    async def _get_status(self, request: web.Request) -> web.Response:
        return web.json_response({"source": self._source, **status_of(self._server)})

    def _pool(self, request: web.Request) -> Pool:
        pool = self._server.pools.get(request.match_info["pool"])
        if pool is None:
            raise web.HTTPNotFound(text=f"There is no such pool; there are {', '.join(self._server.pools)}.")
        return pool

    async def _post_backend(self, request: web.Request) -> web.Response:
        pool = self._pool(request)
        backend = pool.backends.get(request.match_info["address"])
        if backend is None:
            raise web.HTTPNotFound(text=f"There is no such backend; {pool.name} has {', '.join(pool.backends)}.")
        pool.set_mode(backend, MODES[request.match_info["command"]], self._server.shared.now())
        return await self._get_status(request)

    async def _post_pool(self, request: web.Request) -> web.Response:
        pool = self._pool(request)
        now = self._server.shared.now()
        to_standbys = request.match_info["command"] == "failover"
        successors = [backend for backend in pool.backends.values() if backend.standby == to_standbys]
        if not any(backend.state(now) == "up" for backend in successors):
            role = "standby" if to_standbys else "primary"
            raise web.HTTPConflict(text=f"The pool {pool.name} has no {role} that is up.")
        pool.fail_over(to_standbys, now)
        return await self._get_status(request)

    async def _post_purge(self, request: web.Request) -> web.Response:
        caches = self._server.shared.caches
        purged = 0
        if caches.totals() is None:
            raise web.HTTPConflict(text="No listener or route has a cache.")
        try:
            pattern = request.query.get("url", "").encode(errors="surrogateescape")
            for count in caches.purge(pattern):
                purged += count
                await asyncio.sleep(0)  # clients are served between the steps
        except ValueError as error:
            raise web.HTTPBadRequest(text=f"The url cannot be purged: {error}.") from None
        return web.json_response({"source": self._source, "purged": purged, **status_of(self._server)})

    async def _post_reload(self, request: web.Request) -> web.Response:
        reason = await self._server.reloaded()
        if reason is not None:
            raise web.HTTPUnprocessableEntity(text=f"The old configuration stays.\n{reason}")
        return await self._get_status(request)


def _password_in(request: web.Request) -> bytes:
    """Return the password of Basic authentication, whatever the user's name is."""
    _scheme, _, encoded = request.headers.get("Authorization", "").partition(" ")
    try:
        credentials = base64.b64decode(encoded)
    except ValueError:
        return b""
    _user, _, password = credentials.partition(b":")
    return password
