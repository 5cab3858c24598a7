"""What a setting costs: each server is measured without it and with it, and is compared with itself."""

from collections.abc import Mapping

from bench.printer import Aim, Line, Measured, judged, medians, quotient
from bench.runner import Samples


def cost_lines(found: Mapping[str, Measured], figure: str, unit: str) -> dict[str, Line]:
    """Return a line for the row without a setting, one for the row with it, and one for their ratio.

    `found` has these two rows, in this order.
    """
    without, with_it = found.values()
    lines = {f"{title}, {unit}": medians(measured, figure) for title, measured in found.items()}
    lines[f"with / without, {unit}"] = {
        name: quotient(with_it[name].median(figure), without[name].median(figure)) for name in without
    }
    return lines


def kept_line(measured: Measured, kept_min: float) -> Line:
    """Return each server's CPU time without a setting and with it, and the share of its rate that it keeps.

    The samples have the figures `without_us` and `with_us`.  `kept_min` is the aim for our share.
    """
    shares = {name: Samples() for name in measured}
    for name, samples in measured.items():
        if share := quotient(samples.median("without_us"), samples.median("with_us")):
            shares[name].add(kept=share)
    line = medians(measured, "without_us", "µs without") | medians(measured, "with_us", "µs with")
    return line | medians(shares, "kept", "keeps") | judged(shares, Aim("kept", kept_min, at_least=True))
