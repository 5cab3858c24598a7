"""The settings with their types, for mypy and editors.  `make settings` writes this file from the options."""

from serving.config import TypedSettings


class ServiceSettings(TypedSettings):
    """The values of `ratelimit.service.options.OPTIONS`."""

    bind: str
    port: int
    grpc_port: int
    store: str
    store_timeout_ms: int
    nodes: int
    max_keys: int
    max_body: int
    loglevel: str
    log_format: str
    admin_port: int
    admin_bind: str
    allowed_hosts: str
    ready_file: str
    drain_seconds: int
