"""How the definitions and the message log know that they belong together.

The log names a queue by a number, and only the definitions say which queue that is.  If one of the two is missing, older,
or from another server, confirmed messages would vanish without a word.  So each folder has two stamps.  A stamp is an empty
file whose name is its content, so that it needs no room on a full disk:

    definitions/  identity-9f3c51e07ab2d846   durable-5210-381      the journal is durable up to position 5210,
    messages/     identity-9f3c51e07ab2d846   durable-5210-381      and the log up to batch 381

Two rules make sure that no crash looks like corruption:

    a `durable` stamp names only what is durable already.  If a crash undoes its renaming, it says less, and is still true.
    a `durable` stamp is made only when both identities are durable.  Until then a missing identity is simply added.

The journal and each segment repeat the identity, so that a single file from another server is noticed too.
A folder without stamps gets them at its next start.
"""

import re
from contextlib import suppress
from posixpath import join
from random import Random
from typing import NamedTuple

from durable.disk import Disk

IDENTITY = re.compile(r"identity-[0-9a-f]+")
DURABLE = re.compile(r"durable-([0-9]+)-([0-9]+)")


class Positions(NamedTuple):
    """How far both stores are durable: a position in the journal of definitions, and a batch of the message log."""

    definitions: int = 0
    batch: int = 0


class Stamped:
    """The stamps in one folder.  There may be more than one of a kind, if a backup was copied over the folder.

    identities  the names of the identity stamps
    durable     the name of each `durable` stamp, and what it says
    """

    def __init__(self, disk: Disk, folder: str) -> None:
        self.folder = folder
        names = disk.listdir(folder) if disk.exists(folder) else []
        self.identities = [name for name in names if IDENTITY.fullmatch(name)]
        self.durable: dict[str, Positions] = {}
        for name in names:
            if found := DURABLE.fullmatch(name):
                definitions, batch = found.groups()
                self.durable[name] = Positions(int(definitions), int(batch))

    @property
    def identity(self) -> int:
        """The identity as a number, or 0 unless the folder has exactly one."""
        if len(self.identities) != 1:
            return 0
        hex_digits = self.identities[0].removeprefix("identity-")
        return int(hex_digits[:16], 16)  # a segment stores it in 64 bits

    @property
    def positions(self) -> Positions:
        """The highest positions that the stamps of this folder name."""
        return highest(*self.durable.values())


class Stamps:
    """The stamps of both stores.

    positions  how far both stores must reach, according to all stamps
    """

    def __init__(self, disk: Disk, definitions: str, messages: str) -> None:
        """Read the stamps in these two folders, which need not exist.  Raises OSError."""
        self._disk = disk
        self.definitions = Stamped(disk, definitions)
        self.messages = Stamped(disk, messages)
        self._both = (self.definitions, self.messages)
        self.positions = highest(self.definitions.positions, self.messages.positions)
        self._is_paired = False  # both folders carry the identity durably

    @property
    def agree(self) -> bool:
        """Whether both folders carry the same identity, or are still on their way to getting one."""
        if len({*self.definitions.identities, *self.messages.identities}) > 1:
            return False
        has_durable_stamp = any(self.positions)
        return not has_durable_stamp or self.definitions.identities == self.messages.identities

    def pair(self, random: Random, in_files: int = 0) -> None:
        """Give both folders the same identity durably, unless they have it.  Raises OSError.

        in_files  the identity that the journal or the segments carry, if any; a copy of the folder may lack the empty files
        """
        known = self.definitions.identities or self.messages.identities
        if known:
            identity = known[0]
        else:
            number = in_files or random.getrandbits(64)
            identity = f"identity-{number:016x}"

        for stamped in self._both:
            if not stamped.identities or not any(self.positions):  # a killed process may not have synced its identity
                self._disk.open(join(stamped.folder, identity), "a").close()
                self._disk.fsync_dir(stamped.folder)
                stamped.identities = [identity]
        self._is_paired = True

    def advance(self, durable: Positions) -> None:
        """Record in both folders how far the stores are durable.  If the disk refuses, the old stamps are still true."""
        if not self._is_paired:
            return
        self.positions = highest(self.positions, durable)
        name = "durable-{}-{}".format(*self.positions)
        for stamped in self._both:
            with suppress(OSError):
                outdated = [old for old in stamped.durable if old != name]
                for old in outdated:
                    self._disk.rename(join(stamped.folder, old), join(stamped.folder, name))
                    del stamped.durable[old]
                    stamped.durable[name] = self.positions
                if not stamped.durable:
                    self._disk.open(join(stamped.folder, name), "a").close()
                    stamped.durable[name] = self.positions

    def remove(self) -> None:
        """Remove all stamps, in the reverse order of their making.  Raises OSError."""
        for stamped in self._both:
            self._unlink(stamped.folder, list(stamped.durable))
        for stamped in self._both:
            self._unlink(stamped.folder, stamped.identities)

    def _unlink(self, folder: str, names: list[str]) -> None:
        for name in names:
            self._disk.unlink(join(folder, name))
        self._disk.fsync_dir(folder)


def highest(*positions: Positions) -> Positions:
    """Return the highest position of each store."""
    return Positions(
        definitions=max((each.definitions for each in positions), default=0),
        batch=max((each.batch for each in positions), default=0),
    )
