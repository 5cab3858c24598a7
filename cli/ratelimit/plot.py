"""`mini ratelimit plot`: every algorithm on one trace, in the terminal and as SVG.  learn/lessons/ratelimit/ draws them."""

from pathlib import Path
from random import Random
from typing import TYPE_CHECKING

import click

from tooling.plurals import count_of
from tooling.terminal import drawable

if TYPE_CHECKING:
    from ratelimit.limit import Limit


@click.command()
@click.argument("trace", default="boundary-burst", metavar="TRACE")
@click.option(
    "--limit", "text", default="10 per minute", show_default=True, help="The limit.  `burst` applies to the buckets."
)
@click.option("--algorithms", default="", help="Only these, separated by commas: gcra,fixed_window ...")
@click.option("--seed", type=int, default=1, show_default=True, help="The seed of the random trace.")
@click.option("--svg", "svg_file", type=click.Path(dir_okay=False, path_type=Path), help="Write a picture, too.")
@click.option("--width", type=click.IntRange(20, 400), help="The columns of the plot.  [default: a line fits 80]")
def plot(trace: str, text: str, algorithms: str, seed: int, svg_file: Path | None, width: int | None) -> None:
    """Show what every algorithm does with TRACE: boundary-burst, steady, poisson, spike, or a file with a time in
    milliseconds on each line; `all` shows each of the four."""
    if TYPE_CHECKING:  # an installed mini has learn/ only as `mini_infra.learn`
        from learn.lessons.ratelimit.played import NAMES, play
        from learn.lessons.ratelimit.svg import svg, time_text
        from learn.lessons.ratelimit.terminal import rows
        from learn.lessons.ratelimit.traces import TRACES
    else:
        from mini_infra.learn.lessons.ratelimit.played import NAMES, play
        from mini_infra.learn.lessons.ratelimit.svg import svg, time_text
        from mini_infra.learn.lessons.ratelimit.terminal import rows
        from mini_infra.learn.lessons.ratelimit.traces import TRACES
    from ratelimit.limit import Limit, LimitError

    # Check the arguments, before anything is computed.
    try:
        limit = Limit.parse(text)
    except LimitError as error:
        raise click.BadParameter(str(error), param_hint="--limit") from None
    if not limit.rate:
        raise click.BadParameter("nothing ever passes, and nothing is to be seen", param_hint="--limit")
    chosen = [name.strip() for name in algorithms.split(",") if name.strip()] or list(NAMES)
    if unknown := [name for name in chosen if name not in NAMES]:
        raise click.BadParameter(f"{', '.join(unknown)}; there are {', '.join(NAMES)}", param_hint="--algorithms")

    # Play each trace with each algorithm, and draw all of them over the same whole number of periods.
    trace_names = list(TRACES) if trace == "all" else [trace]
    traces = {name: times_of(name, limit, seed) for name in trace_names}
    played = []
    for name, times in traces.items():
        for one in play(times, limit, chosen):
            if len(traces) == 1:
                label = one.name
            elif len(chosen) == 1:
                label = name
            else:
                label = f"{name}, {one.name}"
            played.append(one._replace(name=label))
    last_ms = max(max([0, *one.admitted, *one.denied]) for one in played)
    periods = last_ms // limit.per_ms + 1
    length_ms = periods * limit.per_ms

    if len(traces) == 1:
        requests = count_of(len(traces[trace]), "requests")
        title = f"{Path(trace).name}: {requests} in {time_text(length_ms)}, {limit} allowed"
    elif len(chosen) == 1:
        title = f"{NAMES[chosen[0]]}: {limit} allowed"
    else:
        title = f"every trace: {limit} allowed"
    label_width = max(len(one.name) for one in played)
    width = width or min(48, 63 - label_width)
    click.echo(drawable("\n".join(rows(title, played, limit, length_ms, width))))
    if svg_file:
        svg_file.write_text(svg(title, played, limit, length_ms), encoding="utf-8")


def times_of(trace: str, limit: Limit, seed: int) -> list[int]:
    """Return the trace of that name, or the one in that file.  Raises click.ClickException."""
    if TYPE_CHECKING:
        from learn.lessons.ratelimit.traces import TRACES, read_trace
    else:
        from mini_infra.learn.lessons.ratelimit.traces import TRACES, read_trace

    if trace in TRACES:
        return list(TRACES[trace](limit, Random(seed)))
    try:
        return list(read_trace(Path(trace)))
    except FileNotFoundError:
        raise click.ClickException(f"{trace!r} is neither a file nor one of {', '.join(TRACES)}") from None
    except (ValueError, OSError) as error:
        raise click.ClickException(str(error)) from None
