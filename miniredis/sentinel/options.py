"""The directives of sentinel.conf, in three tables.

    port 26379                                      OPTIONS: the process; most rows are those of redis.conf
    sentinel announce-ip 10.0.0.7                   OWN_OPTIONS: this sentinel
    sentinel down-after-milliseconds shop 5000      GROUP_OPTIONS: one master, with its replicas

Next: saved_state.py reads and writes the lines that begin with `sentinel`.

Source: Redis 7.2 `sentinel.conf`; `sentinel.c`, sentinelHandleConfiguration.
"""

from collections.abc import Sequence
from copy import copy
from hashlib import sha256

from miniredis.sentinel.typed_settings import GroupSettings, OwnSettings, SentinelSettings
from miniredis.settings.options import ENCODINGS, INT_MAX, MEMORY, OBSERVATION, PERSISTENCE, REPLICATION
from miniredis.settings.options import OPTIONS as REDIS_OPTIONS
from serving.config import Option, SettingError, Table
from serving.kinds import Flag, Integer, Milliseconds, Text, Words

AS_IN_REDIS = (
    "bind", "unixsocket", "unixsocketperm", "tcp-backlog", "tcp-keepalive", "timeout", "maxclients", "requirepass",
    "loglevel", "logfile", "syslog-enabled", "syslog-ident", "syslog-facility", "daemonize", "supervised", "pidfile", "dir",
    "dial", "log-format", "ready-file", "drain-seconds",
)  # fmt: skip
ONLY_FOR_SERVERS = (
    *MEMORY, *ENCODINGS, *PERSISTENCE, *REPLICATION, *OBSERVATION,
    *(REDIS_OPTIONS.named[name] for name in ("databases", "hz", "dynamic-hz", "acllog-max-len")),
    *(REDIS_OPTIONS.named[name] for name in ("always-show-logo", "set-proc-title", "proc-title-template", "io-threads")),
)  # fmt: skip
"""Directives that get into a sentinel.conf when it is made from a redis.conf.  A sentinel has no data, so they do nothing."""

# The ACL rules that a `user` line may have besides passwords: those that allow all commands or all channels, and those that
# restrict nothing here, since a sentinel has no keys.
ALL_RIGHTS = {"+@all": "commands", "allcommands": "commands", "&*": "channels", "allchannels": "channels"}
HARMLESS = ("on", "nopass", "~*", "allkeys", "alldbs", "sanitize-payload", "skip-sanitize-payload")

NO_TLS = "this sentinel does not speak TLS: leave it out, or keep the real sentinel"
NO_ACL = (
    "a user of this sentinel has all rights or none: write `on`, passwords or `nopass`, and `~* &* +@all`; or `off`"
)
NO_SCRIPTS = "this sentinel runs no scripts: leave the line out, and subscribe to its events, such as +switch-master"


class Lines(Words):
    """A directive that may occur many times.  The value holds the words of each line."""

    def parse(self, words: Sequence[str], option: Option) -> tuple[tuple[str, ...], ...]:
        line = super().parse(words, option)
        return (line,) if line else ()


def passwords_of(settings: SentinelSettings) -> dict[str, set[str] | None]:
    """Return for each user the SHA-256 of its passwords, or None if it needs no password.  Raises SettingError."""
    required = {digest(settings.requirepass)} if settings.requirepass else None
    users = {"default": required}
    for name, *rules in settings.user:
        users[name] = _passwords_of_user(name, rules)

    default_passwords = users["default"] or set()
    if required and not required.issubset(default_passwords):
        raise SettingError("user", "default", "", "this line would overrule requirepass: remove one of the two")
    return users


def _passwords_of_user(name: str, rules: Sequence[str]) -> set[str] | None:
    """Return the digests that one `user` line accepts, or None for `nopass`.  Raises SettingError for limited rights."""
    if "off" in rules or "on" not in rules:
        return set()

    passwords = set()
    rights = set()  # None stands for any rule that this sentinel cannot enforce
    for rule in rules:
        if rule.startswith("#"):
            passwords.add(rule.removeprefix("#"))
        elif rule.startswith(">"):
            passwords.add(digest(rule.removeprefix(">")))
        elif rule not in HARMLESS:
            rights.add(ALL_RIGHTS.get(rule))

    has_all_rights = rights - {"channels"} == {"commands"}  # the rule for channels is optional: Redis 6.0 lacks it
    if not has_all_rights or (passwords and "nopass" in rules):
        raise SettingError("user", name, "", NO_ACL)
    return None if "nopass" in rules else passwords


def digest(password: str) -> str:
    return sha256(password.encode(errors="surrogateescape")).hexdigest()


def _without_effect(option: Option) -> Option:
    """Return a copy of a server's option that a sentinel accepts and ignores."""
    unused = copy(option)
    vars(unused).update(effect=False, lacking="", doc="")
    return unused


OPTIONS = Table(
    [
        Option("port", Integer, 26379, "TCP port.", minimum=1, maximum=65535),
        Option("sentinel", Lines, (), "What to watch, as in `monitor NAME HOST PORT QUORUM` and "
               "`down-after-milliseconds NAME 5000`.", multiple=True, secret=True),
        Option("protected-mode", Flag, False, "Refuse clients from other machines while there is no password."),
        Option("user", Lines, (), "A user with all rights: the name, `on`, passwords, `~* &* +@all`.", multiple=True,
               secret=True),
        *(REDIS_OPTIONS.named[name] for name in AS_IN_REDIS),
        Option("aclfile", Text, "", "A file of `user` lines.",
               lacking="this sentinel reads no ACL file: write the `user` lines into its own file"),
        Option("tls-port", Integer, 0, "Port that speaks TLS.", lacking=NO_TLS),
        Option("tls-replication", Flag, False, "TLS to masters, replicas and sentinels.", lacking=NO_TLS),
        *(_without_effect(option) for option in ONLY_FOR_SERVERS if option.name not in (*AS_IN_REDIS, "replicaof")),
    ],
    unknown="this sentinel has no such directive: `mini redis sentinel --help` lists them",
    view=SentinelSettings,
)  # fmt: skip

OWN_OPTIONS = Table(
    [
        Option("resolve-hostnames", Flag, False, "Accept host names in place of IP addresses."),
        Option("announce-hostnames", Flag, False, "Pass host names on, instead of their IP addresses."),
        Option("announce-ip", Text, "", "The address at which other sentinels reach this one."),
        Option("announce-port", Integer, 0, "The port at which other sentinels reach this one.", minimum=0, maximum=65535),
        Option("sentinel-user", Text, "", "The user for other sentinels."),
        Option("sentinel-pass", Text, "", "The password for other sentinels; by default it is requirepass.", secret=True),
        REDIS_OPTIONS.named["loglevel"],
        Option("deny-scripts-reconfig", Flag, True, "Clients may not set scripts; here nobody may.", hidden=True),
    ],
    view=OwnSettings,
)  # fmt: skip

GROUP_OPTIONS = Table(
    [
        Option("quorum", Integer, 1, "Sentinels that must agree that the master is down.", minimum=1, maximum=INT_MAX),
        Option("down-after-milliseconds", Milliseconds, 30_000, "Silence after which an instance is suspected.", minimum=1),
        Option("failover-timeout", Milliseconds, 180_000, "How long a step of a failover may take.", minimum=1),
        Option("parallel-syncs", Integer, 1, "Replicas that change to the new master at the same time.", minimum=1),
        Option("auth-user", Text, "", "The user for the master and its replicas."),
        Option("auth-pass", Text, "", "The password for the master and its replicas.", secret=True),
        Option("master-reboot-down-after-period", Milliseconds, 0,
               "How long a restarted master may load its data before it is suspected; 0 is no limit.", minimum=0),
        Option("notification-script", Text, "", "A program that is told of events.", lacking=NO_SCRIPTS),
        Option("client-reconfig-script", Text, "", "A program that is told of a new master.", lacking=NO_SCRIPTS),
    ],
    view=GroupSettings,
)  # fmt: skip
