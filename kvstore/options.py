"""The options of a node: `name = value` in kv.toml, MINI_KV_NAME in the environment, or `--name value`."""

import re
from collections.abc import Iterator, Sequence
from functools import partial

from serving.config import Given, Option, SettingError, Table
from serving.kinds import Boolean, Choice, Integer, Kind, Memory, Real, Text, Words
from serving.logs import LEVELS
from serving.our_options import OUR_OPTIONS
from serving.readers import Include, read_toml

from .cluster.buckets import N_MAX, count_of
from .cluster.membership import Address, address_text
from .errors import BadRequest
from .typed_settings import KvSettings

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.@-]{0,63}")
ADDRESS = re.compile(
    r"""
    (?: \[ (?P<ipv6> [0-9A-Fa-f:.]+ ) \] :                  # [::1]:
      | (?P<host> (?: [\w-]{1,63} \. )* [\w-]{1,63} ) :     # a name or an IPv4 address, and a colon
    )?
    (?P<port> [0-9]{1,5} )
    """,
    re.ASCII | re.VERBOSE,
)
PORT_MAX = 65535
YEAR_S = 365 * 86400
EVERYWHERE = ("0.0.0.0", "::")


def address_of(text: str) -> Address:
    """Return the host and port in `host:port`.  A port alone is on 127.0.0.1.  Raises ValueError."""
    match = ADDRESS.fullmatch(text)
    if not match or int(match["port"]) > PORT_MAX:
        raise ValueError("expected a port or host:port")
    host = match["ipv6"] or match["host"] or "127.0.0.1"
    return host, int(match["port"])


class OptionalAddress(Kind):
    """An address, or None for the empty text."""

    placeholder = "[host:]port"

    def read(self, text: str, option: Option) -> Address | None:
        return address_of(text) if text else None

    def text(self, value: Address | None) -> str:
        return address_text(value) if value else ""


class RequiredAddress(OptionalAddress):
    """An address, which cannot be left out."""

    def read(self, text: str, option: Option) -> Address:
        if not text:
            raise ValueError("it must not be empty")
        return address_of(text)


class Seeds(Words):
    """Addresses, with spaces or commas between them."""

    placeholder = "host:port ..."

    def parse(self, words: Sequence[str], option: Option) -> tuple[Address, ...]:
        return tuple(address_of(part) for word in words for part in word.split(",") if part)


class Dials(Words):
    """Pairs of a member's name and an address."""

    placeholder = "name=host:port ..."

    def parse(self, words: Sequence[str], option: Option) -> tuple[tuple[str, Address], ...]:
        pairs = [word.partition("=") for word in words]
        if not all(NAME.fullmatch(name) and sign for name, sign, _ in pairs):
            raise ValueError("expected name=host:port")
        return tuple((name, address_of(address)) for name, _, address in pairs)


class Count(Kind):
    """A number of replicas, or one of Riak's words for it."""

    placeholder = "number|one|quorum|all"

    def read(self, text: str, option: Option) -> int | str:
        try:
            number = count_of(option.name, text, N_MAX)
        except BadRequest as error:
            raise ValueError(str(error)) from None
        return number if text.isdigit() else text


class Duration(Real):
    """Seconds, from a hundredth to a year.  An option whose `minimum` is 0 also takes 0."""

    placeholder = "seconds"

    def read(self, text: str, option: Option) -> float:
        seconds = super().read(text, option)
        if not 0.01 <= seconds <= YEAR_S and seconds != option.minimum:
            raise ValueError("expected seconds, from 0.01 to a year")
        return seconds


def _check_name(name: str) -> None:
    if not NAME.fullmatch(name):
        raise ValueError("a name has 1 to 64 letters, digits, or _ . @ -")


def _complete_and_check(settings: KvSettings) -> None:
    """Choose the default folder, and refuse options that do not fit together.  Raises SettingError."""
    settings.dir = settings.dir or f"data/kv/{settings.name}"

    advertised_host, _ = settings.advertise or settings.peer
    if advertised_host in EVERYWHERE:
        advice = "say with --advertise where the other nodes reach this one"
        raise SettingError("peer", settings.text("peer"), "", advice)

    if settings.join and "n-val" not in settings.where:  # the node will take the N of its cluster, which is unknown yet
        return
    for name in ("r", "w", "dw", "pr", "pw"):
        count = getattr(settings, name)
        if isinstance(count, int) and count > settings.n_val:
            raise SettingError(name, str(count), settings.where[name], f"that is more than n-val, {settings.n_val}")


fixed = partial(Option, mutable=False)
# fmt: off
OPTIONS = Table([
    fixed("name", Text, "n1", "The node's name.  It decides its places on the ring.", check=_check_name),
    fixed("dir", Text, "", "The folder of the node's data; data/kv/NAME if none is given."),
    fixed("http", OptionalAddress, "8098", "Where Riak's HTTP API is served.  No port has a password.", aliases=["port"]),
    fixed("resp", OptionalAddress, "7001", 'Where Redis clients are served; "" for nowhere.'),
    fixed("peer", RequiredAddress, "7101", "Where the other nodes connect."),
    fixed("advertise", OptionalAddress, "", "The address of the peer port that other nodes are told, if it differs."),
    fixed("join", Seeds, (), "Peer ports of the cluster.  A new node without any bootstraps a cluster.", multiple=True),
    fixed("dial", Dials, (), "Reach a member at this address, whatever gossip says.", multiple=True),

    fixed("n-val", Integer, 3, "Replicas of each key.  Fixed at cluster bootstrap.", minimum=1, maximum=N_MAX),
    fixed("virtual-nodes", Integer, 256, "Ring points of a node.  Fixed at cluster bootstrap.", minimum=1, maximum=4096),
    fixed("r", Count, "quorum", "Replicas that must answer a read."),
    fixed("w", Count, "quorum", "Replicas that must have written."),
    fixed("dw", Count, "0", "Counts the same replicas as w.  The larger of the two is waited for."),
    fixed("pr", Count, "0", "Owners, not fallbacks, that must answer a read."),
    fixed("pw", Count, "0", "Owners, not fallbacks, that must have written."),
    fixed("allow-mult", Boolean, False, "Whether untyped buckets keep concurrent writes.  Give all nodes the same."),
    fixed("max-siblings", Integer, 100, "A write that would make more siblings is refused.", minimum=1),
    fixed("resp-bucket", Text, "redis", "The untyped bucket of the keys of Redis clients.", check=_check_name),

    fixed("sync", Choice, "always", "With everysec, a replica answers before its fsync.", choices=("everysec", "always")),
    fixed("file-size", Memory, "32mb", "The size at which the next data file begins.", minimum=1024, maximum=2**30),
    fixed("accept-data-loss", Boolean, False, "Use a corrupt or replaced folder, although old values may return."),

    fixed("gossip-interval", Duration, 0.5, "How often the node pings one member."),
    fixed("failure-timeout", Duration, 3.0, "How long a silent member is suspected before it counts as down."),
    fixed("request-timeout", Duration, 5.0, "The longest life of a request or message.  Give all nodes the same."),
    fixed("hint-interval", Duration, 2.0, "How often hints are offered to their owners; 0 is never.", minimum=0),
    fixed("anti-entropy-interval", Duration, 10.0, "How often Merkle trees are compared; 0 is never.", minimum=0),

    fixed("max-connections", Integer, 10_000, "The most Redis clients at once.", minimum=1),
    fixed("loglevel", Choice, "notice", "The lowest level that is logged.", choices=tuple(LEVELS)),
    *OUR_OPTIONS,
], settle=_complete_and_check, view=KvSettings,
   unknown="there is no such option; `mini kv start --help` lists them")
# fmt: on


def read_file(text: str, file: str, include: Include) -> Iterator[Given]:
    """Yield the options in kv.toml.  Names may have underscores, and `[dial]` may be a table of names and addresses."""
    for name, words, where in read_toml(text, file):
        if name.startswith("dial."):
            member = name.removeprefix("dial.")
            address = " ".join(words)
            yield Given("dial", [f"{member}={address}"], where)
        else:
            yield Given(name.replace("_", "-"), words, where)
