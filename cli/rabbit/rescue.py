"""`mini rabbit rescue`: the data of one member of a cluster, as a folder for a single node.

The work is done on a copy, beside the new folder.  That folder gets its name only when it is complete.
"""

import asyncio
import os
import shlex
import shutil
from contextlib import ExitStack
from pathlib import Path
from random import SystemRandom
from tempfile import TemporaryDirectory

import click

from durable.real_disk import PRIVATE_FOLDER, RealDisk
from minirabbit.cluster.rescue import CannotRescue, Rescued, rescue
from minirabbit.starting import MEMBER_FILE
from serving.clock import SystemClock
from tooling.terminal import mini, table


@click.command("rescue")
@click.argument("survivor", type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.argument("new", type=click.Path(path_type=Path))
@click.option("--accept-data-loss", type=bool, default=False, help="If classic queues are corrupt, take what is left.")
def rescue_command(survivor: Path, new: Path, accept_data_loss: bool) -> None:
    """Write the data of a cluster's member to a folder for a single node.

    SURVIVOR is the folder of a stopped member, and is only read.  NEW must not exist.  It gets the definitions, the
    quorum queues, and that member's own classic queues.  Use this if the cluster has lost its majority for good.
    """
    if not (survivor / MEMBER_FILE).exists():
        raise click.ClickException(f"{survivor} is not the folder of a member of a cluster: it has no {MEMBER_FILE}")
    if new.exists() or new.resolve().is_relative_to(survivor.resolve()):
        raise click.ClickException(f"{new} must be a new folder outside of {survivor}")
    try:
        rescued = _rescue_a_copy(survivor, new.resolve(), accept_data_loss)
    except BlockingIOError:
        raise click.ClickException(f"{survivor} is in use: stop its node first") from None
    except (CannotRescue, OSError) as error:
        raise click.ClickException(f"cannot rescue {survivor}: {error}") from None
    click.echo(
        table(("vhost", "queue", "messages"), [(*key, count) for key, count in sorted(rescued.messages.items())])
    )
    click.echo("\nWhat this folder could not give:")
    for sentence in rescued.missing:
        click.echo(f"- {sentence}")
    click.echo(f"\nStart the single node with: {mini()} rabbit start --dir {shlex.quote(str(new))}")


def _rescue_a_copy(survivor: Path, new: Path, accept_data_loss: bool) -> Rescued:
    """Make the folder `new`.  Raises BlockingIOError if the node runs, CannotRescue, OSError."""
    disk = RealDisk()
    with ExitStack() as stack:
        if os.access(survivor / "lock", os.W_OK):  # a folder that is mounted read-only cannot be locked
            stack.callback(disk.lock(str(survivor / "lock")).close)
        disk.mkdir(str(new.parent))
        work = stack.enter_context(TemporaryDirectory(prefix=f"{new.name}.unfinished-", dir=new.parent))
        copy = f"{work}/copy"
        target = f"{work}/new"
        _copy(survivor, Path(copy))
        try:
            rescued = asyncio.run(
                rescue(
                    disk, copy, target, clock=SystemClock(), random=SystemRandom(), accept_data_loss=accept_data_loss
                )
            )
        except CannotRescue as error:
            raise CannotRescue(str(error).replace(copy, str(survivor))) from None
        disk.rename(target, str(new))
        disk.fsync_dir(str(new.parent))
    return rescued


def _copy(folder: Path, to: Path) -> None:
    """Copy a folder without its permissions, and without the file of its lock: closing that file would end the lock."""
    to.mkdir(PRIVATE_FOLDER)
    for path in folder.iterdir():
        if path.name not in ("lock", "lost+found"):
            (_copy if path.is_dir() else shutil.copyfile)(path, to / path.name)
