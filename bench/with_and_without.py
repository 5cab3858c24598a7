"""What a setting costs: each server is measured without it and with it, and is compared with itself."""

from collections.abc import Mapping

from bench.printer import Line, Measured, median_ratio, medians


def cost_lines(found: Mapping[str, Measured], figure: str, unit: str) -> dict[str, Line]:
    """Return a line for the row without a setting, one for the row with it, and one for their ratio.

    `found` has these two rows, in this order.  Each round has its own ratio, and the line has their median.
    """
    without, with_it = found.values()
    lines = {f"{title}, {unit}": medians(measured, figure) for title, measured in found.items()}
    lines[f"with / without, {unit}"] = {
        name: median_ratio(with_it[name].of(figure), without[name].of(figure)) for name in without
    }
    return lines
