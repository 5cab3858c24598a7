"""The manifest: which files, in which order, make up the append-only file.

A single file would be simpler, but commands are appended to the log while it is rewritten.  So the log consists of a
*base*, which is a snapshot, and *increments*, which hold the commands since.  A rewrite opens a new increment, writes a
new base, and then replaces the manifest.  Before that last step the old files are the log, and after it the new ones.

    # continues dump.rdb 784-5f0c1d2e3a4b6978          our note for the next start (pairing.py); Redis skips such lines
    file appendonly.aof.2.base.rdb seq 2 type b        the base, one at most
    file appendonly.aof.1.incr.aof seq 1 type h        history: part of no log any more, to be deleted
    file appendonly.aof.2.incr.aof seq 2 type i        increments, in order

This module handles only the text.  aof_folder.py changes the files.

Source: Redis 7.2 `aof.c`, "AOF Manifest".
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

from miniredis.wire.quoting import quoted
from serving.words import split_bytes

LINE_MAX = 1024  # bytes, newline included
SIZE_DIGITS_MAX = 20
NO_FILE = "none"  # the fingerprint of a snapshot that does not exist


class ManifestError(Exception):
    """The manifest cannot be used: `reason`, found in `line` (counted from 1, 0 when no line is to blame)."""

    def __init__(self, reason: str, line: int = 0, text: str = "") -> None:
        super().__init__(f"line {line}, {text!r}: {reason}" if line else reason)
        self.reason = reason
        self.line = line
        self.text = text


class LogFile(NamedTuple):
    """One file of the log.  kind: b base, i increment, h history."""

    name: str
    sequence: int
    kind: str


class Snapshot(NamedTuple):
    """A snapshot file: its name in `dir`, and a word that tells its content from any other."""

    name: str
    fingerprint: str


class Note(NamedTuple):
    """When a start may load a log.  The logs of Redis have an empty note.

    snapshots     those that the log continues: one, or two while the snapshot is being replaced
    is_crash_log  the log counts only beside the snapshots of this note, even under `appendonly yes`
    outdated      the log's size when all its data had gone into a snapshot.  No start loads it again, unless it has grown
    outranked     a snapshot that somebody else has put into the folder, and that is older than the log's last write
    """

    snapshots: tuple[Snapshot, ...] = ()
    is_crash_log: bool = False
    outdated: int | None = None
    outranked: Snapshot | None = None

    def mentions(self, name: str) -> bool:
        """Return whether the log continues any snapshot that is called `name`."""
        return any(snapshot.name == name for snapshot in self.snapshots)

    def is_newer_than(self, snapshot: Snapshot) -> bool:
        """Return whether a start must prefer the log to `snapshot`."""
        if snapshot.fingerprint == NO_FILE:  # even if the snapshot was deleted, the log has all the data
            return self.mentions(snapshot.name)
        return snapshot in self.snapshots or snapshot == self.outranked

    def text(self) -> str:
        lines = [f"# continues {as_word(snapshot.name)} {snapshot.fingerprint}\n" for snapshot in self.snapshots]
        if self.outranked:
            lines.append(f"# outranks {as_word(self.outranked.name)} {self.outranked.fingerprint}\n")
        if self.is_crash_log:
            lines.append("# temporary\n")
        if self.outdated is not None:
            lines.append(f"# outdated {self.outdated}\n")
        return "".join(lines)


NO_NOTE = Note()


@dataclass(frozen=True, slots=True)
class Manifest:
    """The content of a manifest.  It is immutable, so the old one stays valid until a new one is on the disk."""

    base: LogFile | None = None
    increments: tuple[LogFile, ...] = ()
    history: tuple[LogFile, ...] = ()
    note: Note = NO_NOTE

    @property
    def files(self) -> tuple[LogFile, ...]:
        """The files to load, in order."""
        if self.base is None:
            return self.increments
        return (self.base, *self.increments)

    def text(self) -> str:
        """Return the text of the manifest file."""
        return self.note.text() + self.file_lines()

    def file_lines(self) -> str:
        """Return the lines that Redis reads: base, history, increments."""
        base = (self.base,) if self.base else ()
        return "".join(
            f"file {as_word(file.name)} seq {file.sequence} type {file.kind}\n"
            for file in (*base, *self.history, *self.increments)
        )

    # -- the steps of a rewrite -----------------------------------------------------------------------------------

    def next_base(self, prefix: str, above: int = 0) -> LogFile:
        """Return the base for the next rewrite, with a number greater than `above`.  `prefix` is `appendfilename`."""
        sequence = max(self.base.sequence if self.base else 0, above) + 1
        return LogFile(f"{prefix}.{sequence}.base.rdb", sequence, "b")

    def next_increment(self, prefix: str, above: int = 0) -> LogFile:
        """Return the next increment.  It never gets the name of a history file, because that file will be deleted."""
        old = [file for file in self.history if file.name == f"{prefix}.{file.sequence}.incr.aof"]
        sequence = max((file.sequence for file in (*self.increments, *old)), default=0)
        sequence = max(sequence, above) + 1
        return LogFile(f"{prefix}.{sequence}.incr.aof", sequence, "i")

    def with_increment(self, file: LogFile) -> Manifest:
        """Return the manifest with one more increment, for the start of a rewrite."""
        return replace(self, increments=(*self.increments, file))

    def rewritten(self, base: LogFile, increments: int = 1) -> Manifest:
        """Return the manifest after a rewrite: `base` replaces everything before the last `increments` increments."""
        first_kept = len(self.increments) - increments
        replaced = list(self.increments[:first_kept])
        if self.base:
            replaced.append(self.base)
        history = [file._replace(kind="h") for file in replaced]
        return Manifest(base, self.increments[first_kept:], (*history, *self.history), self.note)

    def without_history(self) -> Manifest:
        """Return the manifest without its history files."""
        return replace(self, history=())


def parse(text: str) -> Manifest:
    """Read a manifest.  Raises ManifestError."""
    base: LogFile | None = None
    increments: list[LogFile] = []
    history: list[LogFile] = []
    if not text:
        raise ManifestError("Found an empty AOF manifest")

    *lines, rest = text.split("\n")
    for number, line in enumerate(lines, 1):
        if line.startswith("#"):
            continue
        try:
            file = parse_line(line)
            if file.kind == "b":
                if base is not None:
                    raise ValueError("Found duplicate base file information")
                base = file
            elif file.kind == "h":
                history.append(file)
            elif file.kind == "i":
                if increments and file.sequence <= increments[-1].sequence:
                    raise ValueError("Found a non-monotonic sequence number")
                increments.append(file)
            else:
                raise ValueError("Unknown AOF file type")
        except ValueError as error:
            raise ManifestError(str(error), number, line) from None
    if rest and not rest.startswith("#"):
        raise ManifestError(TOO_LONG, len(lines) + 1, rest)
    return Manifest(base, tuple(increments), tuple(history), parse_note(lines))


def parse_note(lines: list[str]) -> Note:
    """Return the note that the comments of a manifest hold.  Other lines are skipped."""
    snapshots = []
    is_crash_log = False
    outdated = None
    outranked = None
    for line in lines:
        match words_of(line):
            case ["#", "continues", name, fingerprint]:
                snapshots.append(Snapshot(name, fingerprint))
            case ["#", "outranks", name, fingerprint]:
                outranked = Snapshot(name, fingerprint)
            case ["#", "temporary"]:
                is_crash_log = True
            case ["#", "outdated", size] if size.isascii() and size.isdecimal() and len(size) < SIZE_DIGITS_MAX:
                outdated = int(size)
    return Note(tuple(snapshots), is_crash_log, outdated, outranked)


INVALID = "Invalid AOF manifest file format"
TOO_LONG = "The AOF manifest file contains too long line"  # also used for a last line without a newline


def parse_line(line: str) -> LogFile:
    """Parse the pairs `file NAME seq NUMBER type LETTER`, in any order.  Raises ValueError.

    Unknown pairs are ignored, so that later versions can add some.
    """
    if len(line.encode("utf-8", "surrogateescape")) >= LINE_MAX:
        raise ValueError(TOO_LONG)
    words = words_of(line)
    if len(words) < 6 or len(words) % 2:
        raise ValueError(INVALID)

    pairs = {key.lower(): value for key, value in zip(words[::2], words[1::2], strict=True)}
    name = pairs.get("file", "")
    sequence = pairs.get("seq", "")
    kind = pairs.get("type", "")
    if "/" in name or "\\" in name:
        raise ValueError("File can't be a path, just a filename")
    has_sequence = sequence.isascii() and sequence.isdecimal() and int(sequence) > 0
    if not (name and kind and has_sequence):
        raise ValueError(INVALID)
    return LogFile(name, int(sequence), kind[0])


def words_of(line: str) -> list[str]:
    """Return the words of a line, which may be quoted.  A line with a wrong quote has none."""
    words = split_bytes(line.encode("utf-8", "surrogateescape")) or ()
    return [word.decode("utf-8", "surrogateescape") for word in words]


def as_word(name: str) -> str:
    """Return `name`, quoted if the parser needs that."""
    has_special_character = any(character in name for character in " \"'\\")
    if name and name.isascii() and name.isprintable() and not has_special_character:
        return name
    return quoted(name.encode("utf-8", "surrogateescape"))
