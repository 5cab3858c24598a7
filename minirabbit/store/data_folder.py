"""The folder of a broker: its lock, and the two stores that are only of use together.

    data/rabbit/  lock
                  definitions/    what is declared (definitions.py)
                  messages/       what the queues hold (message_log.py)

A start refuses a folder in which something that was durable is missing, and leaves all data as it is.  The stamps in both
stores tell that (stamps.py).  Only `accept-data-loss` starts with what is left (salvage.py).
"""

import logging
from collections.abc import Callable
from contextlib import closing
from random import Random

from durable import journal
from durable.disk import Disk
from durable.journal import CorruptJournal
from minirabbit.store import segment
from minirabbit.store.definitions import Definitions
from minirabbit.store.errors import REMEDY, CorruptLog, LaterVersion
from minirabbit.store.message_log import MessageLog, Timer
from minirabbit.store.recovery import Recovery
from minirabbit.store.salvage import salvage
from minirabbit.store.stamps import Positions, Stamps
from serving.garbage import without_traceback

logger = logging.getLogger("minirabbit")


class CorruptFolder(Exception):
    """The definitions are corrupt, or they and the message log do not belong together."""

    def __init__(self, what: str) -> None:
        super().__init__(f"{what}.  {REMEDY}")
        self.what = what


class DataFolder:
    """The open stores of one broker.

    definitions, log     the two stores; the broker calls `log.recover` once it has read the definitions
    may_have_lost_users  the folder was salvaged, or an earlier run has left a log but no definitions
    had_identity         the folder is neither new nor in the format without stamps
    """

    def __init__(
        self,
        disk: Disk,
        path: str,
        *,
        later: Callable[[float, Callable[[], None]], Timer],
        on_broken: Callable[[OSError], None],
        accept_data_loss: bool = False,
    ) -> None:
        """Lock and open the folder at `path`, which is created if needed.

        later             `loop.call_later`
        on_broken         an fsync failed: nobody knows what is on the disk, and the server has to end
        accept_data_loss  if the folder is corrupt, keep a copy of it and continue with what is left

        Raises BlockingIOError if another server has the folder, CorruptFolder, CorruptLog, OSError.
        """
        self._disk = disk
        self._path = path
        self._on_broken = on_broken
        self._definitions_path = f"{path}/definitions"
        self._messages_path = f"{path}/messages"

        # Check that the stores belong together, and open the definitions.
        disk.mkdir(path)
        self.lock = disk.lock(f"{path}/lock")
        try:
            self._stamps = Stamps(disk, self._definitions_path, self._messages_path)
            was_salvaged = accept_data_loss and self._salvage_if_corrupt()
            self.definitions = self._open_definitions()
        except Exception:
            self.lock.close()
            raise
        self.had_identity = bool(self._stamps.definitions.identities)
        had_log = self._has_file(self._messages_path, segment.SUFFIX)
        self.may_have_lost_users = was_salvaged or (had_log and not any(self.definitions.everything()))

        # The log is read later, when the broker knows its queues.
        self.log = MessageLog(
            disk,
            self._messages_path,
            self.definitions,
            later=later,
            on_broken=on_broken,
            progress=logger.info,
            durable_up_to=self._stamps.positions.batch,
            identity=self._identity_with(self.definitions),
        )

    # -- the start --------------------------------------------------------------------------------------------------

    def _open_definitions(self) -> Definitions:
        """Open the definitions, if both stores are there and belong together.  Raises CorruptFolder, OSError."""
        stamps = self._stamps
        definitions_path = self._definitions_path
        messages_path = self._messages_path
        has_log = self._has_file(messages_path, segment.SUFFIX)

        # The first start creates the journal before the log, so no crash leaves a log without a journal.
        has_journal = self._has_file(definitions_path, journal.SUFFIX, len(journal.MAGIC))
        if not has_journal and (has_log or stamps.positions.definitions):
            raise CorruptFolder(f"the journal in {definitions_path} is missing or empty, with all users and queues")
        no_log = CorruptFolder(f"the message log in {messages_path} is missing, with all messages of durable queues")
        if not has_log and stamps.positions.batch:
            raise no_log
        if not stamps.agree:
            raise CorruptFolder(
                f"{definitions_path} and {messages_path} do not carry the same identity: "
                "one of them is an older copy, or comes from another server"
            )

        try:
            definitions = Definitions(
                self._disk, definitions_path, on_broken=self._on_broken, durable_up_to=stamps.positions.definitions
            )
        except CorruptJournal as error:
            raise CorruptFolder(str(error)) from error
        if definitions.identity not in (0, self._identity_with(definitions)):
            definitions.close()
            raise CorruptFolder(f"the journal in {definitions_path} comes from another server")

        # Without stamps, only the queues tell that there was a log.
        if not has_log and definitions.owners and not any(stamps.positions):
            definitions.close()
            raise no_log
        return definitions

    def _identity_with(self, definitions: Definitions) -> int:
        """Return the identity of the folder as its stamps say, or else as the journal says.  0 means that it has none."""
        return self._stamps.definitions.identity or self._stamps.messages.identity or definitions.identity

    def _has_file(self, folder: str, suffix: str, size_min: int = 0) -> bool:
        """Return whether the folder has a file with this suffix and at least `size_min` bytes, other than the GUARD."""
        disk = self._disk
        if not disk.exists(folder):
            return False
        names = [name for name in disk.listdir(folder) if name.endswith(suffix) and name != segment.GUARD]
        return any(disk.size(f"{folder}/{name}") >= size_min for name in names)

    def _salvage_if_corrupt(self) -> bool:
        """Check both stores as a start does, and salvage them if it would refuse.  Return whether it would."""
        disk = self._disk
        try:
            with closing(self._open_definitions()) as definitions:
                owners = definitions.owners
                batch = self._stamps.positions.batch
                path = self._messages_path
                identity = self._identity_with(definitions)
                Recovery(disk, path, owners, logger.info, owners, batch, only_check=True, identity=identity)
        except LaterVersion:
            raise
        except (CorruptFolder, CorruptLog) as error:
            logger.warning("Starting with what is left, as accept-data-loss allows: %s", error.what)
            salvage(disk, self._path, self._stamps)
            self._stamps = Stamps(disk, self._definitions_path, self._messages_path)
            return True
        return False

    def write_definitions(self) -> OSError | None:
        """Write the declarations that wait.  Return the error if the disk refuses them."""
        try:
            self.log.flush_or_raise()
        except OSError as error:
            if self.definitions.waiting:
                return without_traceback(error)
        return None

    def pair(self, random: Random) -> None:
        """Give both stores their identity, unless they have it.  Call this after `log.recover`."""
        try:
            self._stamps.pair(random, self.log.identity)
            self.log.identity = self._stamps.messages.identity
            if self.log.refusing is None:  # on a full disk, this waits for a later start
                self.definitions.put_identity(self.log.identity)
        except OSError as error:
            logger.warning("Cannot record that the definitions and the messages belong together: %s", error)
        self.stamp()

    # -- while the broker runs --------------------------------------------------------------------------------------

    def stamp(self) -> None:
        """Record in both stores how far both are durable."""
        self._stamps.advance(Positions(self.definitions.durable, self.log.guaranteed_batch))

    def stamp_new_definitions(self) -> None:
        """Call `stamp` if more definitions are durable than the stamps say."""
        if self.definitions.durable > self._stamps.positions.definitions:
            self.stamp()

    def close(self) -> OSError | None:
        """Make everything durable, and close both stores.  Return the error if the disk refused some changes."""
        self.log.close()
        self.stamp()
        self.definitions.close()
        return self.log.lost_at_close
