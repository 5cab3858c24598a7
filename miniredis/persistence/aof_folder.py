"""The folder of the append-only file.  Its files are changed in an order that survives a power failure.

The log consists of a *base*, which is a snapshot, and *increments*, which hold the commands since.  The *manifest* lists
them, and lists as *history* the files that a rewrite has replaced (aof_manifest.py).

Every change keeps one rule: *a manifest never names a file whose name is not yet durable*.  So it has three steps:

    1  The new file is written, synced and given its final name.  Then the folder is synced.
    2  The manifest is replaced as a whole (replace_file: temporary file, fsync, rename, fsync of the folder).
    3  The old files are deleted.  After a crash they are still listed as history, and the next start deletes them.

If the log is in use, a rewrite adds its new increment to the manifest at once.  If that rewrite fails, the old base and
both increments are still the log.  If there is no usable log (it was off, or an fsync failed), the new increment is
useless without the new base.  So it waits under a temporary name until that base is durable.

*Orphans* are files that no manifest names, perhaps because it is lost, cut or older than they are.  They are no part of
the log, so the server starts without them and warns.  They may be somebody's only data, so no new file gets the name of one
of them.

Source: Redis 7.2 `aof.c`, openNewIncrAofForAppend, backgroundRewriteDoneHandler, aofUpgradePrepare.
"""

import errno
import logging
import re
from contextlib import closing, suppress
from dataclasses import replace
from fnmatch import filter as matching
from posixpath import dirname, join

from durable.disk import Disk, DiskError, File
from durable.replace_file import leave_marker, replace_file, rewrite_or_sync
from miniredis.persistence.aof_manifest import NO_NOTE, LogFile, Manifest, ManifestError, Note, parse
from miniredis.persistence.temporary_files import remove_temporary, set_aside

logger = logging.getLogger("miniredis")

WAITING_INCREMENT = "temp-{prefix}.incr"
UNFINISHED_BASE = "temp-rewriteaof-bg-{}.aof"  # with the id of the process
FSYNC_FAILED = ".unsynced"  # ends the name of an empty file beside an increment


class LogFolder:
    """The folder `appenddirname` within `dir`, and its manifest."""

    def __init__(self, disk: Disk, directory: str, folder: str, prefix: str) -> None:
        """Describe the folder.  Nothing is read before `read`.

        directory  `dir`: where the one-file log of Redis before 7 is looked for
        folder     `appenddirname`
        prefix     `appendfilename`: how all names begin
        """
        self.disk = disk
        self.directory = directory
        self.prefix = prefix
        self.path = join(directory, folder)
        self.manifest_name = f"{prefix}.manifest"
        self.manifest = Manifest()
        self._orphans: dict[str, int] = {}  # the files with data that no manifest names, and their numbers
        self._unsure = False  # the manifest is in place, but an older one may be what the disk holds
        self._name = folder
        self._waiting: File | None = None  # the last result of `open_waiting`
        self.is_written = False  # whether this process has written to the log in this folder
        self.is_unread = False  # the log has data that this process has not loaded, so a new log must not delete it

    def reach_through(self, directory: str) -> None:
        """Use another path for the same `dir`."""
        self.directory = directory
        self.path = join(directory, self._name)

    def path_of(self, file: LogFile) -> str:
        return join(self.path, file.name)

    @property
    def superseded_mark(self) -> str:
        """The path of the file which says that this log has moved to another folder (superseded.py)."""
        return join(self.path, f"{self.prefix}.superseded")

    @property
    def claim(self) -> str:
        """The name under which a server claims this log (process/file_claims.py)."""
        return f"{self._name}/{self.prefix}"

    @property
    def has_one_file_log(self) -> bool:
        """Whether `dir` has the log of a Redis before 7."""
        return self.disk.exists(join(self.directory, self.prefix))

    @property
    def exists(self) -> bool:
        """Whether there is a log to load."""
        return bool(self.manifest.files)

    @property
    def has_data_of_its_own(self) -> bool:
        """Whether there is a log, and its data has not all gone into a snapshot."""
        return self.exists and self.manifest.note.outdated is None

    def size(self) -> int:
        """Return the bytes of the base and the increments together.  Raises OSError if a file is missing."""
        return sum(self.disk.size(self.path_of(file)) for file in self.manifest.files)

    # -- at the start ---------------------------------------------------------------------------------------------

    def read(self) -> None:
        """Read the manifest, if there is one, and look for files that it does not name.  Raises ManifestError, OSError."""
        path = join(self.path, self.manifest_name)
        if self.disk.exists(path):
            self.manifest = parse(self.disk.read(path).decode("utf-8", "surrogateescape"))
        if self.disk.exists(self.path):
            self._orphans = self._find_orphans()
        if self._has_outgrown_its_note():
            self.manifest = replace(self.manifest, note=NO_NOTE)

    def _has_outgrown_its_note(self) -> bool:
        """Return whether Redis, which skips the note, has appended to an outdated log.  Raises OSError."""
        outdated = self.manifest.note.outdated
        try:
            return outdated is not None and self.size() > outdated
        except FileNotFoundError:  # a crash has interrupted `delete`
            return False

    def _find_orphans(self) -> dict[str, int]:
        """Return the bases and increments that have data but are not in the manifest, each with its sequence number."""
        pattern = re.compile(re.escape(self.prefix) + r"\.(?P<sequence>\d+)\.(base|incr)\.\w+")
        in_manifest = {file.name for file in (*self.manifest.files, *self.manifest.history)}
        orphans = {}
        for name in self.disk.listdir(self.path):
            found = pattern.fullmatch(name)
            if found and name not in in_manifest and self.disk.size(join(self.path, name)):
                orphans[name] = int(found["sequence"])
        return orphans

    def _next_base(self) -> LogFile:
        return self.manifest.next_base(self.prefix, max(self._orphans.values(), default=0))

    def _next_increment(self) -> LogFile:
        return self.manifest.next_increment(self.prefix, max(self._orphans.values(), default=0))

    def upgrade(self) -> None:
        """Take over the one-file log of Redis before 7: it becomes the base.  Raises OSError.

        The manifest is written first, and then the file is moved.  A crash in between leaves a manifest that names a
        file which is still outside the folder.  The next start completes the move.
        """
        if not self.has_one_file_log:
            return
        base = LogFile(self.prefix, sequence=1, kind="b")
        # A manifest that names only this base is left from an upgrade that a crash has interrupted.
        has_newer_log = self.manifest.files not in ((), (base,))
        if has_newer_log or self.disk.exists(self.path_of(base)):
            return

        self.disk.mkdir(self.path)
        self._replace(Manifest(base))
        self.disk.rename(join(self.directory, self.prefix), self.path_of(base))
        self.disk.fsync_dir(self.path)
        self.disk.fsync_dir(self.directory)
        logger.info("took over the append-only file %s of an older version into %s", self.prefix, self.path)

    def check(self) -> None:
        """Raise ManifestError if a file that the manifest names is missing.  Warn of the other signs of lost data."""
        for file in self.manifest.files:
            if not self.disk.exists(self.path_of(file)):
                raise ManifestError(f"the manifest names {file.name}, which is not there")
            if file.name.endswith(".rdb") and not self.disk.size(self.path_of(file)):  # even no keys take some bytes
                logger.warning("%s is empty: the keys that it held are lost", file.name)

    def warn_of_orphans(self) -> None:
        if self._orphans:
            names = ", ".join(sorted(self._orphans))
            logger.warning("no manifest names %s: the server neither reads nor changes these files", names)

    def clean(self) -> None:
        """Delete what a crash left undeleted."""
        if self.manifest.history:
            self._delete_history()
        waiting = self._waiting_path()
        if self.disk.exists(waiting):
            self.disk.unlink(waiting)

    def delete_unfinished_bases(self) -> None:
        """Delete the files of rewrites that a crash has ended.  Each may be as large as the data.  Raises OSError.

        If the folder holds the log of another server too, such a file may be in use.  Then all of them stay.
        """
        names = self.disk.listdir(self.path) if self.disk.exists(self.path) else []
        if matching(names, "*.manifest") in ([], [self.manifest_name]):
            for name in matching(names, UNFINISHED_BASE.format("*")):
                self.disk.unlink(join(self.path, name))

    # -- files to append to ---------------------------------------------------------------------------------------

    def open_last(self) -> File:
        """Make the whole log durable, and open its last increment, or a new one if there is none.  Raises OSError.

        A killed process leaves bytes and names that are written but not durable, and so does copying a backup.  They have
        been loaded and will be shown to clients, so from now on a power failure must not take them back.
        """
        self._make_durable()
        if not self.manifest.increments:
            return self.open_next()
        self.disk.fsync_dir(self.path)
        return self.disk.open(self.path_of(self.manifest.increments[-1]), "a")

    def _make_durable(self) -> None:
        if self.manifest.increments:
            self._write_again(self.manifest.increments[-1])
        for each in self.manifest.files:
            with closing(self.disk.open(self.path_of(each))) as file:
                file.fsync_now()

    def _write_again(self, increment: LogFile) -> None:
        """Replace an increment by a durable copy.  Raises OSError.

        If an fsync has failed in the last process, the kernel shows bytes that it will never write to the disk.  New commands
        would then stand behind a hole.
        """
        path = self.path_of(increment)
        size = self.disk.size(path)
        if size:
            rewrite_or_sync(self.disk, path, self.disk.view(path, 0, size), path + FSYNC_FAILED)
        remove_temporary(self.disk, path + FSYNC_FAILED)

    def note_failed_fsync(self) -> None:
        """Tell the next start that it must copy the last increment, even on a full disk."""
        if self.is_written and self.manifest.increments:
            leave_marker(self.disk, self.path_of(self.manifest.increments[-1]) + FSYNC_FAILED)

    def open_next(self) -> File:
        """Add an increment to the log, and return it opened.  After an OSError, keep using the previous one."""
        increment = self._next_increment()
        opened = self.disk.open(self.path_of(increment), "w")
        try:
            self.disk.fsync_dir(self.path)
            self._replace(self.manifest.with_increment(increment))
            self._ensure_manifest_durable()
        except OSError:
            opened.close()
            raise
        return opened

    def _ensure_manifest_durable(self) -> None:
        """Raise DiskError unless the manifest is durable.  Otherwise acknowledged changes in a new file could be lost."""
        if self._unsure:
            raise DiskError(errno.EIO, "it is not sure that the new manifest is durable", self.path)

    def open_waiting(self) -> File:
        """Open an increment that does not belong to the log until its base is durable.  Raises OSError."""
        self.disk.mkdir(self.path)
        path = self._waiting_path()

        # The new base will hold the commands of an earlier file.  If that file were only truncated, a power failure could
        # bring them back, and the next start would run them a second time.
        if self.disk.exists(path):
            self.disk.unlink(path)
        self._waiting = self.disk.open(path, "w")
        return self._waiting

    def _waiting_path(self) -> str:
        return join(self.path, WAITING_INCREMENT.format(prefix=self.prefix))

    # -- the end of a rewrite -------------------------------------------------------------------------------------

    def commit(self, written: str, note: Note, *, kept: int = 1, waiting: bool = False) -> None:
        """Make the durable file at `written` the new base.  Raises OSError, and then the log is unchanged.

        note     for the new manifest
        kept     how many increments at the end come after that base: none while no log is kept
        waiting  the log goes on with the increment of `open_waiting`
        """
        if self.is_unread:
            self.set_aside()
        manifest = replace(self.manifest, note=note)
        base = self._next_base()
        base_path = self.path_of(base)
        new_paths = [base_path]
        try:
            self.disk.fsync_dir(dirname(written) or ".")  # else a crash may lose the name that the rename starts from
            self.disk.rename(written, base_path)
            if waiting:
                increment = self._next_increment()
                increment_path = self.path_of(increment)
                new_paths.append(increment_path)
                self.disk.rename(self._waiting_path(), increment_path)
                manifest = manifest.with_increment(increment)
                kept = 1
            self.disk.fsync_dir(self.path)
            self._replace(manifest.rewritten(base, kept))
        except OSError:
            for path in new_paths:
                with suppress(OSError):
                    self.disk.unlink(path)
            raise
        if waiting and self._waiting is not None:
            self._waiting.path = increment_path  # for its error messages
        self.is_written = True
        self._delete_history()
        if not self._unsure:  # else a power failure could bring back a superseded log without its mark
            self.remove_superseded_mark()

    def remove_superseded_mark(self) -> None:
        """Remove the mark, if there is one, because this log is in use again.  A failure is only logged."""
        path = self.superseded_mark
        try:
            if self.disk.exists(path):
                self.disk.unlink(path)
                self.disk.fsync_dir(self.path)
        except OSError as error:
            logger.warning("cannot remove %s: %s", path, error)

    def set_aside(self) -> None:
        """Rename the manifest, so that the log's files become orphans.  Raises OSError."""
        path = join(self.path, self.manifest_name)
        if self.disk.exists(path):
            set_aside(self.disk, path)
        self.manifest = Manifest()
        self._orphans = self._find_orphans()
        self.is_unread = False

    # -- the manifest ---------------------------------------------------------------------------------------------

    def replace_note(self, note: Note) -> None:
        """Put `note` into the manifest, durably, unless somebody has deleted the log.  Raises OSError."""
        is_there = note == self.manifest.note and not self._unsure
        if not is_there and self.disk.exists(join(self.path, self.manifest_name)):
            self._replace(replace(self.manifest, note=note))
            self._ensure_manifest_durable()

    def mark_outdated(self) -> None:
        """Note that a snapshot has all the data of this log, and perhaps more.  Raises OSError."""
        if self.has_data_of_its_own and not self.is_unread:
            self.replace_note(Note(is_crash_log=True, outdated=self.size()))

    def _replace(self, manifest: Manifest) -> None:
        """Put `manifest` in place.  Raises OSError, and then the previous manifest is still in place."""
        path = join(self.path, self.manifest_name)
        content = manifest.text().encode("utf-8", "surrogateescape")
        try:
            replace_file(self.disk, path, content, temporary=f"temp-{self.manifest_name}")
            self._unsure = False
        except OSError as error:
            is_in_place = self.disk.exists(path) and self.disk.read(path) == content
            if not is_in_place:
                raise
            logger.warning("a power failure may bring back the manifest before this one: %s", error)
            self._unsure = True  # the new manifest may not be durable, so the old one's files must stay
        self.manifest = manifest

    # -- deleting -------------------------------------------------------------------------------------------------

    def delete(self) -> None:
        """Delete the log, and its folder unless that has other files.  Raises OSError.

        The manifest goes last.  After a crash it tells the next start that the remaining files are of no use.
        """
        self.clean()
        if self.exists and not self.is_unread:
            self.mark_outdated()
            self._unlink(self.manifest.files)
            self.disk.fsync_dir(self.path)
            self.disk.unlink(join(self.path, self.manifest_name))
            self.manifest = Manifest()
        if self.disk.exists(self.path) and not self.disk.listdir(self.path):
            self.disk.rmdir(self.path)

    def _unlink(self, files: tuple[LogFile, ...]) -> None:
        for file in files:
            for path in (self.path_of(file) + FSYNC_FAILED, self.path_of(file)):
                if self.disk.exists(path):
                    self.disk.unlink(path)

    def _delete_history(self) -> None:
        """Delete the history files and remove them from the manifest.  If that fails, the next start tries again."""
        try:
            if self._unsure:
                self.disk.fsync_dir(self.path)
                self._unsure = False
            self._unlink(self.manifest.history)
            self._replace(self.manifest.without_history())
        except OSError as error:
            logger.warning("cannot delete old append-only files: %s", error)
