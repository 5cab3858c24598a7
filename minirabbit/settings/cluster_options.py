"""The settings of a cluster: its members, what protects their links, and its limits.

    cluster = a=10.0.0.1:25672,b=10.0.0.2:25672,c=10.0.0.3:25672
    node-name = a
    cluster_secret = $(< /run/secrets/cluster)

These names are our own.  RabbitMQ finds its members by `cluster_formation.*`, which has no effect here, and lets them
join and leave while it runs.  Here the members are fixed.
"""

import re
from contextlib import suppress
from ipaddress import ip_address
from typing import Any

from minirabbit.settings.option_kinds import LOOPBACK, Address, AddressKind, Size
from minirabbit.settings.security_options import not_encrypted
from minirabbit.settings.typed_settings import RabbitSettings
from serving.config import Option, SettingError
from serving.kinds import Kind, Milliseconds, Text

MIB = 2**20
MESSAGE_BYTES_MAX = 16 * MIB
"""A message travels in one entry of the Raft log, and heartbeats wait behind it."""
BACKLOG_BYTES_MAX = 512 * MIB
"""A snapshot holds the whole backlog, and a follower ignores a snapshot of more than 1 GiB."""
NAME = re.compile(r"[\w.@-]{1,255}", re.ASCII)
TLS_FILES = ("cluster_certfile", "cluster_keyfile", "cluster_cacertfile")
PUBLIC_PASSWORD = "guest"
NEEDS_SECRET = (
    "any user of this machine could pose as a member, and get all data without it.  "
    "Stop all members, and start them with the same cluster_secret, in a rabbitmq.conf that only you can read"
)
"""Why a cluster with a password of its own does not start while its links are unprotected."""


class MemberList(Kind):
    """Three or five members, each with the address of its cluster port.  An empty text means a single node."""

    placeholder = "name=host:port,..."

    def read(self, text: str, option: Option) -> dict[str, Address]:
        if not text:
            return {}
        members: dict[str, Address] = {}
        for member in text.split(","):
            name, _, place = member.strip().partition("=")
            if not NAME.fullmatch(name) or ":" not in place:
                raise ValueError(f"expected name=host:port, with letters, digits and _.@- in the name, not {member!r}")
            address = AddressKind().read(place, option)
            if not address.host or not address.port:
                raise ValueError(f"the other members must know where to find {name}: give it a host and a fixed port")
            if name in members:
                raise ValueError(f"two members have the name {name}")
            if address in members.values():
                raise ValueError(f"two members have the address {place}")
            members[name] = address
        if len(members) not in (3, 5):
            raise ValueError(f"a cluster has 3 or 5 members, not {len(members)}")
        return members

    def text(self, value: dict[str, Address]) -> str:
        return ",".join(f"{name}={host}:{port}" for name, (host, port) in value.items())


def ours(name: str, kind: type[Kind], default: object, doc: str, **more: Any) -> Option:
    """Return a setting that may also be written with dashes, as flags usually are."""
    return Option(name, kind, default, doc, mutable=False, ours=True, aliases=[name.replace("_", "-")], **more)


# fmt: off
CLUSTER_OPTIONS = [
    Option("cluster", MemberList, {},
           "The 3 or 5 members of a cluster.  This node listens at the address of its node-name, and dials the others.",
           mutable=False, ours=True),
    ours("cluster_secret", Text, "",
         "A secret that all members share; needed beyond loopback, or with a password of your own.",
         secret=True, check=not_encrypted),
    ours("cluster_certfile", Text, "", "This member's certificate for TLS between members, as PEM."),
    ours("cluster_keyfile", Text, "", "The key of that certificate, as PEM."),
    ours("cluster_cacertfile", Text, "", "The CA that has signed the certificates of all members, as PEM."),
    ours("cluster_backlog_limit", Size, 256_000_000,
         "Bytes in all quorum queues of a cluster at which publishers are blocked; at most 512MiB.  "
         "If it is not set, it is at most an eighth of the memory."),
    ours("cluster_pause_after", Milliseconds, 5000,
         "How long a member serves clients without hearing from a majority; 1000 at least.", minimum=100, maximum=3_600_000),
    ours("cluster_snapshot_after", Size, 64 * MIB, "The least bytes of the Raft log between two snapshots."),
]
# fmt: on


def member_names(settings: RabbitSettings) -> dict[int, str]:
    """Return the names of the members by their ids, which count from 1 in the order of the names."""
    return dict(enumerate(sorted(settings.cluster), start=1))


def has_unprotected_links(settings: RabbitSettings) -> bool:
    """Return whether this node is a member of a cluster, and checks neither a secret nor the certificates of the others."""
    return bool(settings.cluster) and not (settings.cluster_secret or settings.cluster_cacertfile)


def reconcile_cluster(settings: RabbitSettings) -> None:
    """Decide what the settings of a cluster mean together.  Raises SettingError."""

    def refusal(name: str, reason: str) -> SettingError:
        return SettingError(name, "", settings.where.get(name, ""), reason)

    if not settings.cluster:
        for name in ("cluster_secret", *TLS_FILES):
            if getattr(settings, name):
                raise refusal(name, "a single node has no links to protect: set cluster too, or leave this out")
        return

    if settings.node_name not in settings.cluster:
        raise refusal("node-name", f"{settings.node_name} is not a member: choose from {', '.join(settings.cluster)}")
    if not settings.dir:
        raise refusal("dir", "a member of a cluster needs a folder, because it must not forget its votes")
    for name, (host, _) in settings.cluster.items():
        if not settings.cluster_secret and not is_this_machine(host):
            raise refusal("cluster", f"{name} is beyond loopback, so give all members the same cluster_secret")

    missing = [name for name in TLS_FILES if not getattr(settings, name)]
    if 0 < len(missing) < len(TLS_FILES):
        raise refusal(missing[0], f"TLS between members needs all of {', '.join(TLS_FILES)}")
    # cluster/passwords.py checks the passwords of load_definitions in the same way.
    if has_unprotected_links(settings) and settings.default_pass != PUBLIC_PASSWORD:
        raise refusal("default_pass", f"this cluster has a password, but {NEEDS_SECRET}")
    if not 0 < settings.cluster_backlog_limit <= BACKLOG_BYTES_MAX:
        raise refusal("cluster_backlog_limit", f"it must be above 0, and at most {BACKLOG_BYTES_MAX // MIB}MiB")
    if "max_message_size" not in settings.where:
        settings.max_message_size = MESSAGE_BYTES_MAX
    if settings.max_message_size > MESSAGE_BYTES_MAX:
        raise refusal("max_message_size", f"in a cluster a message has at most {MESSAGE_BYTES_MAX} bytes")


def is_this_machine(host: str) -> bool:
    """Return whether `host` is surely a loopback address.  Any name but `localhost` may lead elsewhere."""
    with suppress(ValueError):
        return ip_address(host).is_loopback
    return host == LOOPBACK
