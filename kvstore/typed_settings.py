"""The settings with their types, for mypy and editors.  `make settings` writes this file from the options."""

from typing import TYPE_CHECKING

from serving.config import TypedSettings

if TYPE_CHECKING:
    from kvstore.cluster.membership import Address


class KvSettings(TypedSettings):
    """The values of `kvstore.options.OPTIONS`."""

    name: str
    dir: str
    http: Address | None
    resp: Address | None
    peer: Address
    advertise: Address | None
    join: tuple[Address, ...]
    dial: tuple[tuple[str, Address], ...]
    n_val: int
    virtual_nodes: int
    r: int | str
    w: int | str
    dw: int | str
    pr: int | str
    pw: int | str
    allow_mult: bool
    max_siblings: int
    resp_bucket: str
    sync: str
    file_size: int
    accept_data_loss: bool
    gossip_interval: float
    failure_timeout: float
    request_timeout: float
    hint_interval: float
    anti_entropy_interval: float
    max_connections: int
    loglevel: str
    log_format: str
    admin_port: int
    admin_bind: str
    allowed_hosts: str
    ready_file: str
    drain_seconds: int
