"""The options of the process: `[server]` in lb.toml, MINI_LB_* in the environment, or `--name value`.

They are read once, at the start.  Listeners and pools are in config/, and a reload replaces those.
"""

from functools import partial
from typing import Any

from ratelimit.config.toml_reading import truth
from ratelimit.service.options import fixed, store_url
from ratelimit.stores.redis_address import RedisAddress
from serving.config import Option, SettingError, Table
from serving.kinds import Boolean, Choice, Integer, Milliseconds, Text, Words
from serving.logs import LEVELS
from serving.our_options import OUR_OPTIONS

from .balancing import ALGORITHMS
from .config.typed_settings import LbSettings

ADMIN_PORT = 8404
LOOPBACK = ("127.0.0.1", "::1", "localhost")


def _store(url: str) -> None:
    """Raise ValueError unless `url` is "memory" or the URL of a Redis."""
    store_url(url)
    if url != "memory":
        RedisAddress.parse(url)


WITHOUT_A_FILE = [
    fixed("listen", Text, "8080", "Without a file: the port or address to listen on.  Also --port."),
    fixed("backend", Words, (), "Without a file: the address of a backend.  Give it once for each.", multiple=True),
    fixed("mode", Choice, "http", "Without a file: what is balanced.", choices=("http", "tcp", "udp")),
    fixed("algorithm", Choice, "round_robin", "Without a file: how a backend is chosen.", choices=tuple(ALGORITHMS)),
    fixed("check", Text, "", "Without a file: a path for active health checks, such as /health."),
]
OF_THE_PROCESS = [
    fixed("access-log", Text, "-", "A file, relative to the working folder; - is standard output; off is no log."),
    fixed(
        "access-log-format", Choice, "common", "Only json names backends, times and errors.", choices=("common", "json")
    ),
    fixed("max-connections", Integer, 10_000, "The most clients at once, and UDP sessions of a listener.", minimum=1),
    fixed(
        "store",
        Text,
        "memory",
        "Where limits and idempotency keys are: memory, or a Redis URL.  With idempotency, it must be named.",
        check=_store,
        secret=True,
    ),
    fixed("store-timeout-ms", Milliseconds, 250, "How long a request waits for that Redis.", minimum=1, maximum=60_000),
    fixed(
        "admin-port",
        Integer,
        ADMIN_PORT,
        "The port of the page, commands and metrics; 0 is none.",
        minimum=0,
        maximum=65535,
    ),
    fixed("admin-password", Text, "", "Protects the admin port; needed if that is not on loopback.", secret=True),
    fixed("fast-paths", Boolean, True, "With false, all requests take the plain path, which is only slower."),
    fixed("loglevel", Choice, "notice", "The lowest level that is logged.", choices=tuple(LEVELS)),
    *(option for option in OUR_OPTIONS if option.name != "admin-port"),
]


def _check_admin_port(settings: LbSettings) -> None:
    """Raise SettingError if other machines could reach the admin port without a password."""
    if settings.admin_port and settings.admin_bind not in LOOPBACK and not settings.admin_password:
        reason = "whoever reaches the admin port can disable every backend; set admin-password"
        raise SettingError("admin-bind", settings.admin_bind, settings.where["admin-bind"], reason)


OPTIONS = Table(
    [*WITHOUT_A_FILE, *OF_THE_PROCESS],
    _check_admin_port,
    "there is no such option; `mini lb start --help` lists them",
    view=LbSettings,
)


def _read_option(option: Option, value: Any) -> Any:
    """Return the value of an option from its value in TOML.  Raises ValueError."""
    if isinstance(option.kind, Boolean):
        return truth(value)
    if type(value) not in (str, int):
        raise ValueError("expected a text or a whole number")
    return option.parse([str(value)])


SERVER_KEYS = {name: partial(_read_option, each) for each in OF_THE_PROCESS for name in (each.attribute, each.name)}
"""Readers of the keys in `[server]`, so that their mistakes are reported with all others."""


def document_of(settings: LbSettings) -> dict[str, Any]:
    """Return what lb.toml would have to say to mean the same as `--listen`, `--backend` and their like."""
    pool: dict[str, object] = {"backends": list(settings.backend), "algorithm": settings.algorithm}
    if settings.check:
        pool["check"] = {"path": settings.check}
    listener = {"listen": settings.listen, "mode": settings.mode, "pool": "main"}
    return {"listeners": [listener], "pools": {"main": pool}}
