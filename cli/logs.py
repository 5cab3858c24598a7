"""`mini logs`: what the servers of `mini up` have printed.  It reads their files, so it also works after `mini down`."""

import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import click

from cli.up import ALL_NAMES, data_option, names_argument, require_known

FOLLOW_POLL_S = 0.1


@click.command()
@names_argument
@data_option
@click.option("-f", "--follow", is_flag=True, help="Keep printing new lines until Ctrl-C.")
@click.option("-n", "--lines", type=click.IntRange(min=0), help="Begin with this many last lines of each log.")
def logs(names: tuple[str, ...], data: Path, follow: bool, lines: int | None) -> None:
    """Print the logs of the named servers, or of all."""
    folder = data / "logs"
    require_known(names, sorted({*ALL_NAMES, *(path.stem for path in files_of(folder, ()))}))
    if not follow and not files_of(folder, names):
        raise click.ClickException(f"{folder} has no log of {', '.join(names) or 'any server'}")
    positions: dict[Path, int] = {}
    with suppress(KeyboardInterrupt):
        while True:
            for path in files_of(folder, names):
                label = "" if names == (path.stem,) else f"{path.stem:9} | "
                news = new_lines(path, positions)
                for line in news if lines is None else deque(news, maxlen=lines):
                    click.echo(label + line, nl=False)
            if not follow:
                return
            lines = None
            time.sleep(FOLLOW_POLL_S)


def files_of(folder: Path, names: Sequence[str]) -> list[Path]:
    """Return the log files of the named processes and clusters, or all if none is named."""
    paths = sorted(folder.glob("*.log"))
    return [path for path in paths if not names or path.stem in names or path.stem.partition("-")[0] in names]


def new_lines(path: Path, positions: dict[Path, int]) -> Iterator[str]:
    """Yield the complete lines after the file's position, and advance it.  A truncated file is read from its start."""
    with suppress(FileNotFoundError), path.open("rb") as file:
        position = positions.get(path, 0)
        positions[path] = file.seek(position if position <= path.stat().st_size else 0)
        for line in file:
            if not line.endswith(b"\n"):
                return
            positions[path] += len(line)
            yield line.decode(errors="replace")
