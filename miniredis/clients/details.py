"""The fields of a session that an ordinary request does not need.  `Session` (session.py) inherits them."""

from dataclasses import dataclass, field


@dataclass(slots=True, eq=False, repr=False)
class ClientDetails:
    """What CLIENT LIST shows of a client, and the modes that it has asked for."""

    # Who the client is.
    address: str
    local_address: str
    fd: int = -1
    name: bytes = b""
    library_name: bytes = b""
    library_version: bytes = b""
    peer: str = ""  # "slave" or "master", if another server is at the other end
    in_script: bool = field(default=False, kw_only=True)  # the session runs the commands of a script

    # What it has done.
    created_ms: int = 0
    last_used_ms: int = 0
    last_command: str = "NULL"
    log_offset: int | None = None  # the end of the log at its last reply, if known; WAITAOF waits for it

    # Its subscriptions.
    channels: dict[bytes, None] = field(default_factory=dict)
    patterns: dict[bytes, None] = field(default_factory=dict)
    shard_channels: dict[bytes, None] = field(default_factory=dict)

    # The modes that CLIENT and MONITOR set.
    reply_mode: str = "on"  # or "off"; "skip" drops this command's reply, "skip next" the next one's, "skip both" both
    no_evict: bool = False
    no_touch: bool = False
    monitoring: bool = False
    paused: bool = False  # a request waits at the head of the session's queue until CLIENT PAUSE is over

    # After SCRIPT DEBUG YES or SYNC, its scripts must not run as ordinary ones.
    wants_debugger: bool = field(default=False, kw_only=True)

    # The modes of a cluster's client.
    asking: bool = field(default=False, kw_only=True)  # its next command may use a slot that is being imported
    reads_replica: bool = field(default=False, kw_only=True)  # it has said READONLY

    # Output that must follow the reply of the running command.
    held_pushes: list[bytes] | None = None
    shown_to_itself: list[bytes] = field(default_factory=list)  # a monitor's own commands

    # The limit of its output.
    output_limit: int = 0  # bytes that one turn may collect; 0 is no limit
    collected: int = 0  # bytes of this turn, counted while there is a limit

    @property
    def is_local(self) -> bool:
        """Whether the client sits on this machine: a Unix socket or a loopback address."""
        return self.address.startswith(("127.", "[::1]", "::1")) or self.address.endswith(":0")

    @property
    def subscriptions(self) -> int:
        return len(self.channels) + len(self.patterns) + len(self.shard_channels)

    @property
    def type(self) -> str:
        """The class of this client for buffer limits and CLIENT LIST: normal, pubsub, slave or master."""
        return self.peer or ("pubsub" if self.subscriptions else "normal")
