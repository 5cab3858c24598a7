"""Where the metadata log ended at the last graceful shutdown, so that a start notices a truncated or replaced log.

    metadata-quorum.end    the name, the size and the CRC-32 of the journal's last segment

A truncated journal looks like one that a power failure has torn.  A controller that went on with it would forget
topics and settings, and might vote twice in one term.  The file is beside the folder of the log, so that it does not
travel with an older copy of that folder.  A journal only grows, so the file stays true when a later run crashes.
"""

import logging
import re
from posixpath import join
from zlib import crc32

from durable.disk import Disk
from durable.journal import SUFFIX, Journal
from durable.replace_file import replace_file
from minikafka.log.folder_identity import FolderError

logger = logging.getLogger("minikafka.log")

END = ".end"
CONTENT = re.compile(rb"(?P<name>\d{20}\.journal) (?P<size>\d+) (?P<crc>\d+)\n")


def note_end(disk: Disk, metadata_folder: str, journal: Journal) -> None:
    """Write down how far `journal` is durable.  If that fails, the file of an earlier stop stays."""
    last = journal.segments[-1]
    size = journal.durable - last.base
    try:
        crc = crc32(disk.read(last.path)[:size])
        line = f"{last.base:020}{SUFFIX} {size} {crc}\n"
        replace_file(disk, metadata_folder + END, line.encode())
    except OSError as error:
        logger.warning("The end of the metadata log cannot be written down: %s", error)


def check_end(disk: Disk, metadata_folder: str, founded: bool) -> None:
    """Raise FolderError unless the metadata log holds all that it held at the last graceful shutdown.  Raises OSError.

    founded  False if a new cluster begins, to which the file of an earlier one does not apply
    """
    path = metadata_folder + END
    folder = join(metadata_folder, "journal")
    if not disk.exists(path):
        return
    if not founded:
        disk.unlink(path)
        return
    if not (noted := CONTENT.fullmatch(disk.read(path))):
        logger.warning("%s is damaged: going on without it", path)
        return
    name = noted["name"].decode()
    size = int(noted["size"])
    crc = int(noted["crc"])

    names = []
    if disk.exists(folder):
        names = [each for each in disk.listdir(folder) if each.endswith(SUFFIX)]
    if name in names:
        content = disk.read(join(folder, name))
        if crc32(content[:size]) == crc:
            return
    if names and names[0] > name:  # a snapshot has replaced that segment since
        return
    raise FolderError(
        f"{join(folder, name)} is not what {path} says of the last stop: it is missing, cut, changed or another copy.  "
        f"Put back the right {metadata_folder}; or remove {path} to go on without the newest topics and settings"
    )
