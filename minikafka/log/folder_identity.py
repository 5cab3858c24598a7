"""The owner of the data in log.dirs: what meta.properties says, and whether the log directories of one node fit together.

    version=1
    node.id=1                              the node that wrote it
    directory.id=KaeLvhYF-JDZp-Wb7__0Eg    the id of this log directory: the metadata log names it for each replica
    cluster.id=MkU3OEVBNTcwNTJENDM2Qk      written when the broker has joined its cluster for the first time

All log directories are read and compared before anything is written, so a refused start leaves them unchanged.  The most
important check is for the metadata log.  A controller that has lost this log would start a new cluster, which knows
none of the topics in the log directories.

Source: Kafka `MetaPropertiesEnsemble`, `KafkaRaftServer.initializeLogDirs`; KIP-858.
"""

from collections.abc import Mapping
from posixpath import join

from durable.disk import Disk
from minikafka.log.checkpoints import META_PROPERTIES, read_meta_properties
from minikafka.wire.types import uuid_bytes

Meta = dict[str, str]
METADATA_FOLDER = "metadata-quorum"
KAFKAS_METADATA_FOLDER = "__cluster_metadata-0"


class FolderError(Exception):
    """The log directories cannot be used as they are.  The message says why, and what to do."""


def read_identity(disk: Disk, folder: str, node_id: int) -> Meta:
    """Return the entries of meta.properties in `folder`; a new log directory has none.  Raises FolderError, OSError.

    A log directory from a Kafka before 3.7 has no directory.id, and gets one later.
    """
    path = join(folder, META_PROPERTIES)
    try:
        meta = read_meta_properties(disk, folder)
    except UnicodeDecodeError:
        raise FolderError(f"{path} is damaged: it is not text") from None
    if meta is None:
        return {}
    if not meta.get("node.id"):
        raise FolderError(f"{path} is damaged: it has no node.id")
    directory_id = meta.get("directory.id")
    if directory_id is not None:
        try:
            uuid_bytes(directory_id)
        except ValueError:
            raise FolderError(f"{path} is damaged: {directory_id!r} is not a valid directory.id") from None
    if meta["node.id"] != str(node_id):
        raise FolderError(f"{folder} holds the data of node {meta['node.id']}, not of node {node_id}")
    return meta


def check_together(metas: Mapping[str, Meta], cluster_id: str) -> str:
    """Compare what the log directories say with each other and with the setting `cluster.id`, which may be empty.

    metas   by the path of the log directory

    Returns the id of the cluster that they belong to, or "" when none of them has joined one.  Raises FolderError.
    """
    known = ""
    directories: dict[str, str] = {}
    for folder, meta in metas.items():
        cluster = meta.get("cluster.id", "")
        if cluster and cluster_id and cluster != cluster_id:
            raise FolderError(f"{folder} belongs to cluster {cluster}, but the setting cluster.id is {cluster_id}")
        if cluster and known and cluster != known:
            raise FolderError(f"{folder} belongs to cluster {cluster}, but other folders of log.dirs to {known}")
        known = known or cluster

        directory = meta.get("directory.id", "")
        if directory and directory in directories:
            raise FolderError(
                f"{folder} and {directories[directory]} have the same directory.id: one is a copy of the other, "
                "and log.dirs may name only one of them"
            )
        directories[directory] = folder
    return known


def check_metadata_log(disk: Disk, metadata_folder: str, found: bool, folders: Mapping[str, Meta]) -> None:
    """Refuse a controller that has lost the metadata log of the cluster that its log directories belong to.

    found    whether there is a log in `metadata_folder`
    folders  what the log directories say, by their paths

    Raises FolderError, OSError.
    """
    paths = [join(folder, METADATA_FOLDER) for folder in folders]
    elsewhere = [path for path in paths if path != metadata_folder and disk.exists(path) and disk.listdir(path)]
    if found and not elsewhere:
        return
    if found:
        raise FolderError(
            f"there are two metadata logs, in {metadata_folder} and in {elsewhere[0]}: set metadata.log.dir to the folder "
            "of the right one, and move the other away"
        )

    # There is no metadata log.  That is right only if no log directory belongs to a cluster yet.
    member = next((folder for folder, meta in folders.items() if meta.get("cluster.id")), "")
    if not member:
        return
    lost = f"{member} belongs to cluster {folders[member]['cluster.id']}, but there is no metadata log in {metadata_folder}"
    if elsewhere:
        raise FolderError(f"{lost}; there is one in {elsewhere[0]}: set metadata.log.dir to the folder that holds it")
    if any(disk.exists(join(folder, KAFKAS_METADATA_FOLDER)) for folder in folders):
        raise FolderError(f"{lost}: these are the folders of an Apache Kafka, whose metadata log cannot be read here")
    raise FolderError(
        f"{lost}: without it the topics in log.dirs are not known.  Put it back; or, to begin a new cluster, remove "
        f"{META_PROPERTIES} from each folder, and the logs there will be set aside as *-stray"
    )
