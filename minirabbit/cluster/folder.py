"""The folder of a member, and the file that says whose folder it is.

    data/rabbit/  lock
                  member.json   the member's name, the names of all members, the cluster's id, whether it may vote
                  raft/         the Raft log and its snapshots: the definitions and the quorum queues (raft/storage.py)
                  classic/      the messages of the classic queues that have their home here (store/data_folder.py)

Raft is safe only if a voter remembers its votes and its entries.  So a member refuses the folder of any other node, and
a member that has lost its log may not vote until it has caught up.
"""

from __future__ import annotations

import json

from durable.disk import Disk
from durable.real_disk import make_private
from durable.replace_file import replace_file
from minirabbit.settings.typed_settings import RabbitSettings
from minirabbit.starting import MEMBER_FILE, in_use, unusable
from raft.storage import was_founded

FORMAT = 2
GUARDED_FORMAT = 3
"""The same fields as FORMAT, under a number that minirabbit 0.4.0 and 0.5.0 refuse.  It guards a log that may have been
written with `rabbitmq_version = 4.2`, which they would replay under the wrong rules (log_format.py).
"""
UPGRADED_FORMAT = 4
"""The same fields again, under a number that all releases up to 0.8.0 refuse.  It guards a log that may have an UPGRADE."""
SIZES_FOLDER_FORMAT = 5
"""The same fields, under a number that 0.9.0 refuses too.  It guards a log that may have an UPGRADE to SIZES_FORMAT."""
BCC_FOLDER_FORMAT = 6
"""The same fields, under a number that all releases up to 0.16.0 refuse.  The log may have an UPGRADE to BCC_FORMAT."""
FIELDS = {"format": int, "name": str, "members": list, "cluster_id": str, "may_vote": bool, "stopped_at": int}
REMEDY = "If the other members have the data, empty the folder: they will fill it again, except for its classic queues"


class MemberFile:
    """The locked folder of a member, and what its member.json says.

    cluster_id   the id that the cluster got at its bootstrap; "" while this member does not know it
    may_vote     whether the log in this folder holds all votes and acknowledged entries of this member
    format       from FORMAT to BCC_FOLDER_FORMAT.  It never goes down
    stopped_at   after a clean stop, the index of the last entry that was applied; otherwise 0
    """

    def __init__(self, disk: Disk, settings: RabbitSettings) -> None:
        """Lock the folder that the settings name, and read its file.  A new folder gets one.  Raises CannotStart."""
        self._disk = disk
        self._folder = settings.dir
        self._path = f"{settings.dir}/{MEMBER_FILE}"
        self.name: str = settings.node_name
        self.members: list[str] = sorted(settings.cluster)
        self.cluster_id = ""
        self.may_vote = False
        self.stopped_at = 0
        self.format = FORMAT
        try:
            disk.mkdir(self._folder)
            self.lock = disk.lock(f"{self._folder}/lock")
            try:
                self._open()
            except Exception:
                self.lock.close()
                raise
        except BlockingIOError:
            raise in_use(self._folder) from None
        except (OSError, ValueError) as error:
            raise unusable(self._folder, error) from error

    def _open(self) -> None:
        """Read or create the file.  Raises OSError, or ValueError if the folder is not this member's."""
        disk = self._disk
        folder = self._folder
        is_new = not disk.exists(self._path)
        if not is_new:
            self._read()
        elif disk.exists(f"{folder}/definitions") or disk.exists(f"{folder}/messages"):
            raise ValueError(
                "it belongs to a single node.  Choose another --dir; an export of the definitions moves them over.  "
                "minirabbit cannot move messages into a cluster: consume them from the single node, and publish them again"
            )
        elif disk.exists(f"{folder}/raft") or disk.exists(f"{folder}/classic"):
            raise ValueError(f"it has data, but {MEMBER_FILE} is missing.  {REMEDY}")
        make_private(disk, folder)  # the log holds the hashes of passwords

        # The loss of the log is saved now, because the next start would find a new log and suspect nothing.
        journal = f"{folder}/raft/journal"
        has_log = was_founded(disk, f"{folder}/raft") and disk.exists(journal) and disk.listdir(journal)
        if is_new or (self.may_vote and not has_log):
            self.save(may_vote=False)

    def _read(self) -> None:
        """Take over what the file says.  Raises OSError, or ValueError if it is corrupt or not this member's."""
        try:
            saved = dict(json.loads(self._disk.read(self._path)))
        except (ValueError, TypeError, RecursionError):
            saved = {}
        if isinstance(saved.get("format"), int) and saved["format"] > BCC_FOLDER_FORMAT:
            raise ValueError(f"a later version has written it, in format {saved['format']}.  Start that version")
        if saved.get("format") == 1:
            saved["stopped_at"] = 0
        if {name: type(value) for name, value in saved.items()} != FIELDS:
            raise ValueError(f"{MEMBER_FILE} is damaged.  {REMEDY}")
        if saved["name"] != self.name:
            raise ValueError(f"it belongs to the member {saved['name']!r}, not to {self.name!r}.  Choose another --dir")
        if saved["members"] != self.members:
            raise ValueError(
                f"its cluster has the members {saved['members']}, not {self.members}.  Members cannot be changed: "
                "name the same ones, or found a new cluster in new folders"
            )

        self.cluster_id = saved["cluster_id"]
        self.may_vote = saved["may_vote"]
        self.stopped_at = saved["stopped_at"]
        self.format = max(saved["format"], FORMAT)

    def save(self, *, cluster_id: str | None = None, may_vote: bool | None = None, stopped_at: int = 0) -> None:
        """Set `stopped_at`, and the other values that are given.  They are durable on return.  Raises OSError."""
        cluster_id = self.cluster_id if cluster_id is None else cluster_id
        may_vote = self.may_vote if may_vote is None else may_vote
        saved = {
            "format": self.format,
            "name": self.name,
            "members": self.members,
            "cluster_id": cluster_id,
            "may_vote": may_vote,
            "stopped_at": stopped_at,
        }
        replace_file(self._disk, self._path, json.dumps(saved).encode() + b"\n")
        self.cluster_id = cluster_id
        self.may_vote = may_vote
        self.stopped_at = stopped_at

    @property
    def is_guarded(self) -> bool:
        """Whether the file has a format that some earlier releases refuse."""
        return self.format > FORMAT

    def guard(self, format: int = GUARDED_FORMAT) -> None:
        """Give the file this format durably, unless it has that or a later one.  Raises OSError."""
        if self.format < format:
            self.format = format
            self.save(stopped_at=self.stopped_at)
