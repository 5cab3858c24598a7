"""The two steps of a start that read files: opening the folder, and restoring the broker from it.

Whatever goes wrong here becomes `CannotStart`, whose text is all that the user sees.
"""

import logging
from collections.abc import Callable, Iterator

from durable.disk import Disk
from durable.replace_file import NO_ROOM
from minirabbit.broker import Broker
from minirabbit.definitions.deprecated import INSTEAD, not_enforced
from minirabbit.definitions.document import BadDefinitions
from minirabbit.definitions.loading import read_definitions
from minirabbit.definitions.stored import WouldDrop
from minirabbit.settings.environment import REFERENCE
from minirabbit.settings.typed_settings import RabbitSettings
from minirabbit.store.data_folder import CorruptFolder, DataFolder
from minirabbit.store.errors import CorruptLog
from minirabbit.store.message_log import Timer

logger = logging.getLogger("minirabbit")

MEMBER_FILE = "member.json"
"""Only the folder of a member of a cluster has this file (cluster/folder.py)."""


class CannotStart(Exception):
    """The server refuses to start.  The text says why, and what can be done."""


def open_folder(
    settings: RabbitSettings,
    disk: Disk,
    later: Callable[[float, Callable[[], None]], Timer],
    on_broken: Callable[[OSError], None],
    path: str | None = None,
) -> DataFolder | None:
    """Open the folder at `path`, or else the one that the settings name, if they name one.  Raises CannotStart."""
    path = path or settings.dir
    if not path:
        return None
    if disk.exists(f"{path}/{MEMBER_FILE}"):
        advice = (
            "Start it with its --cluster and --node-name, or choose another --dir.  "
            "If the cluster is lost, `mini rabbit rescue` copies this member's data into a folder for a single node"
        )
        raise CannotStart(f"the folder {path!r} belongs to a member of a cluster.  {advice}")
    try:
        return DataFolder(disk, path, later=later, on_broken=on_broken, accept_data_loss=settings.accept_data_loss)
    except BlockingIOError:
        raise in_use(path) from None
    except (OSError, CorruptFolder, CorruptLog) as error:
        raise unusable(path, error) from error


def restore_broker(broker: Broker, disk: Disk, folder: DataFolder | None) -> None:
    """Restore the state of earlier runs, apply `load_definitions`, and log the warnings.  Raises CannotStart."""
    path = broker.settings.dir
    source = broker.settings.load_definitions
    # A folder without an identity (store/stamps.py) may come from a release that stored operator policies but ignored them.
    policies_are_new = folder is not None and not folder.had_identity and not broker.settings.accept_data_loss
    try:
        left_out = broker.recover(read_definitions(disk, broker.settings), policies_are_new=policies_are_new)
    except (OSError, CorruptLog, WouldDrop) as error:
        raise unusable(path, error) from error
    except BadDefinitions as error:
        raise CannotStart(f"{source}: {error}") from None

    warnings = [f"{source}: {line}" for line in left_out]
    if folder is not None:
        refusal = folder.write_definitions() if source else None
        if refusal is not None:
            raise CannotStart(
                f"cannot store the definitions of {source} in {path!r}: {refusal}.  "
                "Free some space, or start without load_definitions and drain the queues"
            )
        if folder.may_have_lost_users:
            warnings.append(
                "Definitions may have been lost, so check the users, their passwords and their permissions.  "
                f"These users exist now: {', '.join(broker.users.by_name) or 'none'}"
            )
        folder.pair(broker.random)  # marks the definitions and the message log as belonging together

    if folder is not None and folder.had_identity:
        queues = list(broker.all_queues())
        text = "Recovered from the disk: queues %d, messages %d"
        logger.info(text, len(queues), sum(queue.ready_count for queue in queues), extra={"event": "recovered"})
    for line in [*warnings, *start_warnings(broker)]:
        logger.warning("%s", line)


def start_warnings(broker: Broker) -> Iterator[str]:
    """Yield a warning for each way in which the restored broker differs from what its settings lead one to expect."""
    settings = broker.settings
    users = broker.users

    # The default user and virtual host are created only at the first start, and only without definitions.
    has_user = users.log_in(settings.default_user, settings.default_pass, from_loopback=True) is not None
    has_vhost = settings.default_vhost in broker.virtual_hosts
    is_applied = {"default_user": has_user, "default_pass": has_user, "default_vhost": has_vhost}
    unused = [
        f"{name} ({settings.where[name]})" for name in is_applied if name in settings.where and not is_applied[name]
    ]
    if unused:
        if settings.load_definitions:
            why = "load_definitions turns the defaults off"
        else:
            why = "the folder has its users already"
        remedy = "Change users and virtual hosts in the management API or in a file of definitions"
        yield f"Not applied, because {why}: {', '.join(unused)}.  {remedy}"
        if users.log_in("guest", "guest", from_loopback=True) is not None:
            yield "The user guest can still log in with the password guest"

    if not any(user.password_hash and (user.permissions or user.tags) for user in users.by_name.values()):
        yield (
            "Nobody can use this server: no user has a password and a permission.  Declare users and permissions in "
            "load_definitions; with that setting the default user is not created"
        )
    if names := not_enforced(settings):
        yield f"deprecated_features.permit has no effect for {', '.join(names)}.  It can deny {', '.join(INSTEAD)}"

    for name, where in settings.where.items():
        option = settings.table.find(name)
        if option and option.effect and not option.secret:
            reference = REFERENCE.search(settings.text(name))
            if reference:
                yield f"{where}: {reference[0]} in {name} was not replaced, and is used as it is written"


def in_use(path: str) -> CannotStart:
    """Return the refusal to start with a folder that is locked."""
    advice = "If `mini up` runs, use its server (see `mini ps`), or choose another --dir"
    return CannotStart(f"the folder {path!r} is in use by another server.  {advice}")


def unusable(path: str, error: Exception) -> CannotStart:
    """Return the refusal to start with the folder at `path`."""
    remedy = ".  Free some space on its disk" if isinstance(error, OSError) and error.errno in NO_ROOM else ""
    return CannotStart(f"cannot use the folder {path!r}: {error}{remedy}")
