"""Which file a start loads, if the folder has both a snapshot and a log.

*A log continues one snapshot*: it has all the data of that snapshot, and the later writes too.  A note in its manifest says
which snapshot that is.  So a start loads the log, unless the folder has another snapshot, such as a restored backup.

As in Redis, there is one exception: `appendonly yes` loads its log beside any snapshot.  That does not hold for a *temporary*
log, which no setting has asked for.

No timestamp is compared, because copying a folder changes them.  And the file that was not loaded is never overwritten: when
its name is needed, it is renamed to `NAME.unread-1`.

Redis chooses by the setting alone.  So it starts empty, or with old data, after each change of `appendonly`.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from posixpath import join
from typing import TYPE_CHECKING

from xxhash import xxh64_hexdigest

from durable.disk import Disk
from miniredis.persistence.aof_folder import LogFolder
from miniredis.persistence.aof_manifest import Note, Snapshot
from miniredis.persistence.temporary_files import set_aside

if TYPE_CHECKING:
    from miniredis.engine import Engine

logger = logging.getLogger("miniredis")

NO_FILE = "none"  # the fingerprint of a snapshot that does not exist
END_BYTES = 4096


def fingerprint(disk: Disk, path: str) -> str:
    """Return a word that tells the snapshot at `path` from any other.  Raises OSError.

    The two ends of the file are enough: a snapshot begins with its time, and ends with the checksum of all its bytes.
    """
    if not disk.exists(path):
        return NO_FILE
    with closing(disk.open(path)) as file:
        size = file.size()
        head = file.pread(END_BYTES, 0)
        tail = file.pread(END_BYTES, max(0, size - END_BYTES))
    return f"{size}-{xxh64_hexdigest(head + tail)}"


class Pairing:
    """The snapshot and the log in one `dir`.  It keeps the log's note true."""

    def __init__(self, engine: Engine, disk: Disk) -> None:
        self.settings = engine.settings
        self.engine = engine
        self.disk = disk
        self._usual_name = self.settings.appendfilename
        self._first_dbfilename = self.settings.dbfilename
        self.folder = LogFolder(disk, engine.data_folder.path, self.settings.appenddirname, self._usual_name)
        self._continued: list[Snapshot] = []  # the snapshots that the data in memory continues; usually one
        self._has_saved = False  # whether this process, or an earlier one with this log, has saved a snapshot
        self._log_was_requested = False  # by an earlier start

    @property
    def _snapshot_path(self) -> str:
        return join(self.engine.data_folder.path, self.settings.dbfilename)

    def _present_snapshot(self) -> Snapshot:
        return Snapshot(self.settings.dbfilename, fingerprint(self.disk, self._snapshot_path))

    @property
    def log_is_default(self) -> bool:
        """Whether the log is on although no setting says so."""
        return self.settings.appendonly and not self.settings.is_given("appendonly")

    @property
    def log_is_requested(self) -> bool:
        return self.settings.appendonly and self.settings.is_given("appendonly")

    @property
    def log_is_temporary(self) -> bool:
        """Whether a graceful shutdown deletes the log."""
        return self.log_is_default and not self._log_was_requested

    @property
    def _keeps_nothing(self) -> bool:
        return not self.settings.appendonly and not self.settings.save

    def note(self) -> Note:
        """Return the note for a log that has all the data in memory."""
        # If this server saves no snapshots, `dbfilename` may be that of another server, which must not load our log.
        owns_snapshot = self.settings.save or self._has_saved or self.log_is_temporary
        return Note(tuple(self._continued) if owns_snapshot else (), self.log_is_temporary)

    def move_to(self, other: Pairing) -> None:
        """Go on with the files of `other`, which are in a new `dir`."""
        self.folder = other.folder
        self._continued = other._continued
        self._log_was_requested = False

    # -- the start ------------------------------------------------------------------------------------------------

    def find_log(self) -> bool:
        """Set `folder` to this server's log, and return whether the start must load it.  Raises ManifestError, OSError."""
        settings = self.settings
        usual = self.folder
        # The second name is for a folder in which the usual one is taken.
        second = LogFolder(self.disk, usual.directory, settings.appenddirname, f"{settings.dbfilename}.aof")
        usual.read()
        second.read()

        logs = [usual, second]
        if self.log_is_requested:
            if not self.is_in_use(usual):
                usual.upgrade()
            logs.sort(key=lambda log: log.manifest.note.temporary)  # of two logs, the temporary one is another's
        for log in logs:
            if self._is_newest(log):
                self._continue(log)
                return True

        self.folder = second if self._is_taken(usual) else usual
        self.folder.is_unread = self.folder.has_data_of_its_own
        if usual.has_data_of_its_own and not self._is_of_another_server(usual):
            logger.warning("the log in %s is not read: %s", usual.path, self._why_unread())
        return False

    def _is_newest(self, log: LogFolder) -> bool:
        """Return whether the start must load `log`, and not the snapshot."""
        note = log.manifest.note
        if not log.exists:
            return False
        if self.log_is_requested and not note.temporary:
            return True

        if self._keeps_nothing or self.is_in_use(log):
            return False
        snapshot = self._present_snapshot()
        if snapshot.fingerprint == NO_FILE:  # even if the snapshot was deleted, the log has all the data
            return note.mentions(snapshot.name)
        return snapshot in note.snapshots

    def start_would_load_log(self) -> bool:
        """Return whether a start with the present settings would load our log.  Somebody may have changed the folder."""
        folder = self.folder
        paths = [join(folder.path, folder.manifest_name), *map(folder.path_of, folder.manifest.files)]
        try:
            return all(map(self.disk.exists, paths)) and self._is_newest(folder)
        except OSError:
            return False

    def _why_unread(self) -> str:
        if self._keeps_nothing:
            return "this server has neither appendonly yes nor save points"
        return f"its manifest does not say that it continues this {self.settings.dbfilename}"

    def _continue(self, log: LogFolder) -> None:
        """Go on with a log that the start loads."""
        note = log.manifest.note
        self.folder = log
        self._log_was_requested = not note.temporary
        self._has_saved = note.mentions(self.settings.dbfilename)
        snapshot = self._present_snapshot()
        if snapshot.fingerprint == NO_FILE or snapshot in note.snapshots:
            self.accept_snapshot()
        else:
            logger.warning("%s is not read, because appendonly yes loads only its log", snapshot.name)

        # A backup of this very snapshot may have been copied back.  Nothing in the folder shows that, so say what is loaded.
        if note.temporary and snapshot.fingerprint != NO_FILE and snapshot in note.snapshots:
            text = "The log is loaded, since it has all of %s and the later writes.  "
            advice = "To restore a backup, stop the server, move %s.* away if it is there, and copy the backup again"
            logger.info(text + advice, snapshot.name, join(log.path, log.prefix))

    def accept_snapshot(self) -> None:
        """Let the data in memory continue the snapshot that is in the folder now.  Raises OSError."""
        self._continue_only(self._present_snapshot())

    def _continue_only(self, snapshot: Snapshot) -> None:
        """Let all earlier snapshots count as backups.

        After CONFIG SET dbfilename, one of them stays: the next start may be given the same name as this one was.
        """
        kept = [each for each in self._continued if each.name == self._first_dbfilename and each.name != snapshot.name]
        self._continued = [*kept, snapshot]

    def has_unread_snapshot(self) -> bool:
        """Return whether the folder has a snapshot that this server has neither loaded nor written.  Raises OSError."""
        snapshot = self._present_snapshot()
        return snapshot.fingerprint != NO_FILE and snapshot not in self._continued

    # -- servers that share a folder ------------------------------------------------------------------------------

    def _is_taken(self, usual: LogFolder) -> bool:
        """Return whether a new log must leave the usual name to somebody else."""
        if not self.log_is_default:
            return usual.manifest.note.temporary and self._is_of_another_server(usual)
        settings = self.settings
        # Servers with their own `dbfilename` may share a folder, and start at the same moment.
        may_share = settings.dbfilename != "dump.rdb" and not settings.is_given("appendfilename")
        # A later start with `appendonly yes` must find its log as it has left it.
        was_requested = usual.has_one_file_log or (usual.exists and not usual.manifest.note.temporary)
        return may_share or was_requested or self._is_of_another_server(usual)

    def free_usual_log(self) -> LogFolder | None:
        """Return the log with the usual name, if ours has another and may take that.  Raises ManifestError, OSError."""
        if self.folder.prefix == self._usual_name:
            return None
        usual = LogFolder(self.disk, self.folder.directory, self.settings.appenddirname, self._usual_name)
        usual.read()
        usual.is_unread = usual.has_data_of_its_own
        is_left_by_a_crash = usual.is_unread and usual.manifest.note.temporary  # of a server that will start again
        return None if is_left_by_a_crash or self._is_of_another_server(usual) else usual

    def _is_of_another_server(self, log: LogFolder) -> bool:
        note = log.manifest.note
        continues_another_name = bool(note.snapshots) and not note.mentions(self.settings.dbfilename)
        return continues_another_name or self.is_in_use(log)

    def is_in_use(self, log: LogFolder) -> bool:
        """Return whether another running server writes `log`."""
        return self.engine.data_folder.is_claimed_by_another(log.claim)

    @property
    def snapshot_is_foreign(self) -> bool:
        """Whether another running server saves to `dbfilename`.  That is possible only if we have no save points."""
        return self.engine.data_folder.is_claimed_by_another(self.settings.dbfilename)

    # -- a new snapshot -------------------------------------------------------------------------------------------

    @contextmanager
    def replacing_snapshot(self, written: str, is_in_log: bool) -> Iterator[None]:
        """Keep the note true while the block renames the file at `written` to `dbfilename`.  Raises OSError.

        is_in_log  whether the log has all the data of the new snapshot.  If not, that snapshot outdates the log

        A crash during the block leaves the old snapshot or the new one.  So the note must first be right for both.
        """
        if not self._keeps_nothing and self.has_unread_snapshot():  # servers that keep nothing may share one name
            set_aside(self.disk, self._snapshot_path)
        new = Snapshot(self.settings.dbfilename, fingerprint(self.disk, written))
        note = self.folder.manifest.note
        if is_in_log:
            self.write_note(Note((*self._continued, new), self.log_is_temporary))
        elif not note.temporary:  # from now on, even `appendonly yes` loads this log only beside the old snapshot
            self.try_to_write_note(Note(note.snapshots or (Snapshot(new.name, NO_FILE),), temporary=True))
        self._continued.append(new)
        self._has_saved = True

        yield

        self._continue_only(new)
        if is_in_log:
            self.try_to_write_note(self.note())
        else:
            with suppress(OSError):  # a later start then sets the log aside, and does not replace it
                self.folder.mark_outdated()

    def write_note(self, note: Note) -> None:
        """Replace the note of our log, if the folder has one.  Raises OSError."""
        if self.folder.exists and not self.folder.is_unread:
            self.folder.replace_note(note)

    def try_to_write_note(self, note: Note) -> None:
        """Replace the note where the old one loses no data: at worst, a start sets a file aside.  A failure is logged."""
        try:
            self.write_note(note)
        except OSError as error:
            logger.warning("cannot note which snapshot the append-only file continues: %s", error)
