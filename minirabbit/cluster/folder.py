"""The folder of a member, and the file that says whose folder it is.

    data/rabbit/  lock
                  member.json   the member's name, the names of all members, the cluster's id, whether it may vote
                  raft/         the Raft log and its snapshots: the definitions and the quorum queues (raft/storage.py)
                  classic/      the messages of the classic queues that have their home here (store/data_folder.py)

Raft is safe only if a voter remembers its votes and its entries.  So a member refuses the folder of any other node, and
a member that has lost its log may not vote until it has caught up.
"""

import json

from durable.disk import Disk
from durable.real_disk import make_private
from durable.replace_file import replace_file
from minirabbit.cluster.log_format import GUARDS, LOG_FORMAT
from minirabbit.settings.typed_settings import RabbitSettings
from minirabbit.starting import MEMBER_FILE, in_use, unusable
from raft.storage import was_founded

FORMAT = 5
"""The formats from 2 on have the same fields.  The number only keeps away the releases that would misread the log."""
GUARDED_FORMAT = GUARDS[LOG_FORMAT].number
"""The format of a member whose log has had the latest upgrade (log_format.py)."""
FIELDS = {"format": int, "name": str, "members": list, "cluster_id": str, "may_vote": bool, "stopped_at": int}
REMEDY = "If the other members have the data, empty the folder: they will fill it again, except for its classic queues"


class MemberFile:
    """The locked folder of a member, and what its member.json says.

    cluster_id   the id that the cluster got at its bootstrap; "" while this member does not know it
    may_vote     whether the log in this folder holds all votes and acknowledged entries of this member
    format       from FORMAT to GUARDED_FORMAT.  It never goes down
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
        """Take over the file, and raise an old format.  Raises OSError, or ValueError if it is corrupt or another's."""
        try:
            saved = dict(json.loads(self._disk.read(self._path)))
        except ValueError, TypeError, RecursionError:
            saved = {}
        if isinstance(saved.get("format"), int) and saved["format"] > GUARDED_FORMAT:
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
        if saved["format"] < FORMAT:  # the release that wrote it could misread the entries that follow
            self.save(stopped_at=self.stopped_at)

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

    def guard(self, number: int) -> None:
        """Give the file this format durably, unless it has that or a later one already.  Raises OSError."""
        if self.format < number:
            self.format = number
            self.save(stopped_at=self.stopped_at)
