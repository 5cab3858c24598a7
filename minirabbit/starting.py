"""The two steps of a start that read files: opening the folder, and restoring the broker from it.

Whatever goes wrong here becomes `CannotStart`, whose text is all that the user sees.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any

from durable.disk import Disk
from durable.replace_file import NO_ROOM
from minirabbit.broker import Broker
from minirabbit.definitions.document import BadDefinitions
from minirabbit.definitions.loading import read_definitions
from minirabbit.definitions.stored import WouldDrop
from minirabbit.settings.start_warnings import start_warnings
from minirabbit.store.data_folder import DamagedFolder, DataFolder
from minirabbit.store.message_log import Timer
from minirabbit.store.recovery import DamagedLog

logger = logging.getLogger("minirabbit")


class CannotStart(Exception):
    """The server refuses to start.  The text says why, and what can be done."""


def open_folder(
    settings: Any, disk: Disk, later: Callable[[float, Callable[[], None]], Timer], on_broken: Callable[[OSError], None]
) -> DataFolder | None:
    """Open the folder that the settings name, if they name one.  Raises CannotStart."""
    path = settings.dir
    if not path:
        return None
    try:
        return DataFolder(disk, path, later=later, on_broken=on_broken, accept_data_loss=settings.accept_data_loss)
    except BlockingIOError:
        raise CannotStart(f"the folder {path!r} is in use by another server") from None
    except (OSError, DamagedFolder, DamagedLog) as error:
        raise _unusable(path, error) from error


def restore_broker(broker: Broker, disk: Disk, folder: DataFolder | None) -> None:
    """Restore the state of earlier runs, apply `load_definitions`, and log the warnings.  Raises CannotStart."""
    path, source = broker.settings.dir, broker.settings.load_definitions
    policies_are_new = folder is not None and not folder.had_identity and not broker.settings.accept_data_loss
    try:
        left_out = broker.recover(read_definitions(disk, broker.settings), policies_are_new=policies_are_new)
    except (OSError, DamagedLog, WouldDrop) as error:
        raise _unusable(path, error) from error
    except BadDefinitions as error:
        raise CannotStart(f"{source}: {error}") from None
    warnings = [f"{source}: {line}" for line in left_out]
    if folder is not None:
        if source and (refusal := folder.write_definitions()):
            raise CannotStart(
                f"cannot store the definitions of {source} in {path!r}: {refusal}.  "
                "Free some space, or start without load_definitions and drain the queues"
            )
        if folder.may_have_lost_users:
            warnings.append(
                "Definitions may have been lost, so check the users, their passwords and their permissions.  "
                f"These users exist now: {', '.join(broker.users.by_name) or 'none'}"
            )
        folder.pair(broker.random)
    for line in [*warnings, *start_warnings(broker)]:
        logger.warning("%s", line)


def _unusable(path: str, error: Exception) -> CannotStart:
    """Return the refusal to start with the folder at `path`."""
    remedy = ".  Free some space on its disk" if isinstance(error, OSError) and error.errno in NO_ROOM else ""
    return CannotStart(f"cannot use the folder {path!r}: {error}{remedy}")
