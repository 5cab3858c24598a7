"""The shape of one seed: the server's settings, what it is put under, and what its operator may do."""

from dataclasses import dataclass

from chaos.clocks import draw_clocks
from chaos.redis.guarantee import WINDOW_S
from chaos.redis.operations import OPERATIONS
from simulation.world import World

STRESSES = ("crashes", "scripts", "memory", "streams")
"""What a seed puts a server under: crashes alone; scripts that take too long, and SHUTDOWN as well; too little memory;
and the faults of "scripts" while clients use streams, consumer groups and functions."""
MODES = ("default", "always", "everysec", "everysec", "no", "snapshots")
"""No settings, the values of `appendfsync`, and a server without a log.  guarantee.py says what each guarantees."""
LOADS_A_BACKUP = ("default", "snapshots")
"""The modes in which a snapshot can be restored.  With `appendonly yes`, a start reads only the log."""
SPLIT_KEYS = (20_000, 3)
"""The server's own limit, which no seed reaches, and one that every seed reaches."""
SETTINGS = {
    "save": ("1 1", "3600 1"),
    "rdbcompression": ("yes", "no"),
    "rdb-version": ("10", "11"),
    "auto-aof-rewrite-min-size": ("64mb", "2kb"),
    "aof-timestamp-enabled": ("no", "yes"),
}
ENCODING_LIMITS = (
    "hash-max-listpack-entries",
    "list-max-listpack-size",
    "set-max-intset-entries",
    "set-max-listpack-entries",
    "zset-max-listpack-entries",
)


@dataclass(frozen=True)
class Shape:
    """The choices of one seed.

    mode         one of MODES
    settings     further arguments of the server
    split_keys   a database with more keys is split into shards
    protocol     the version of RESP that the writers speak, except those of streams
    operations   names from OPERATIONS; a repeated one is done more often
    stops        how many graceful shutdowns follow the faults
    clocks       how the server's clock goes wrong
    fast_paths   false in one seed of four, whose requests all take the plain path
    field_expiry whether the fields of hashes get deadlines, so that snapshots have the format of Redis 7.4
    crashed_stops how often the server crashes within a graceful shutdown, and again within the next start
    restores     how often a backup is restored in the end
    slow_motion  whether the disk and the clients are slow, and the rounds long, so that a missing fsync shows
    stalls       whether a stall of the disk is among the faults
    small_gate   whether a few replies exceed a client's limit at the gate; no seed reaches the server's own
    """

    mode: str
    stress: str
    settings: tuple[str, ...] = ("--save", "")
    split_keys: int = SPLIT_KEYS[0]
    protocol: int = 2
    operations: tuple[str, ...] = ()
    stops: int = 0
    clocks: str = "right"
    fast_paths: bool = True
    field_expiry: bool = False
    crashed_stops: int = 0
    restores: int = 0
    slow_motion: bool = False
    stalls: bool = False
    small_gate: bool = False


def draw_shape(world: World, appendfsync: str | None = None, stress: str | None = None) -> Shape:
    """Return the shape of this seed.  If `appendfsync` is given, the log is on with that policy for the whole run."""
    settings = []
    operations = list(OPERATIONS)
    if world.draw("settings", ("defaults", "drawn", "drawn")) == "defaults":
        mode = appendfsync or "default"
    else:
        mode = appendfsync or world.draw("persistence", MODES)
        settings += ["--enable-debug-command", "yes"]
        for name, choices in SETTINGS.items():
            settings += [f"--{name}", *world.draw(name, choices).split()]
        if world.draw("encodings", ("as in Redis", "up to 2 elements")) != "as in Redis":
            settings += [word for name in ENCODING_LIMITS for word in (f"--{name}", "2")]
    if appendfsync:
        operations = [name for name in operations if name not in ("set appendonly", "set appendfsync")]
    elif mode == "snapshots":
        operations += ["SAVE", "BGSAVE"] * 3  # without them, nothing would have to survive
    else:
        operations += ["set appendonly", "set appendfsync"]
    stress = stress or world.draw("stress", STRESSES)
    checks_expiry = stress in ("crashes", "scripts")  # their keys must expire on time, which needs a right clock
    may_be_slow = mode in ("default", *WINDOW_S) and stress != "memory"  # slow clients would never fill the memory
    return Shape(
        mode,
        stress,
        tuple(settings),
        split_keys=world.draw("shards above", SPLIT_KEYS),
        protocol=world.draw("RESP", (2, 3)),
        operations=tuple(operations),
        stops=world.draw("orderly stops", (0, 1, 2)),
        clocks="right" if checks_expiry else draw_clocks(world, ("offset", "drift", "night")),
        fast_paths=world.draw("fast paths", (True, True, True, False)),
        field_expiry=world.draw("fields that expire", (False, True)),
        crashed_stops=world.draw("crashes within a stop", (0, 1, 2)),
        restores=world.draw("restored backups", (0, 1, 2)) if mode in LOADS_A_BACKUP else 0,
        slow_motion=may_be_slow and world.draw("slow motion", (False, True)),
        stalls=world.draw("the disk stalls", (False, False, True)),
        small_gate=world.draw("small gate", (False, True)),
    )
