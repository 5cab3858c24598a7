"""The settings with their types, for mypy and editors.  `make settings` writes this file from the options."""

from serving.config import TypedSettings


class LbSettings(TypedSettings):
    """The values of `lb.options.OPTIONS`."""

    listen: str
    backend: tuple[str, ...]
    mode: str
    algorithm: str
    check: str
    access_log: str
    access_log_format: str
    max_connections: int
    store: str
    store_timeout_ms: int
    admin_port: int
    admin_password: str
    fast_paths: bool
    loglevel: str
    log_format: str
    admin_bind: str
    allowed_hosts: str
    ready_file: str
    drain_seconds: int
