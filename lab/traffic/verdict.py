"""Says what a check has found.  Only the verdict "ok" means that orders were examined and that none is missing.

ok            every order that the server must have was read back
lost          some acknowledged orders are certainly gone
unreadable    some orders can neither be found nor be proved lost
unexamined    no order was acknowledged before the check, so it proves nothing
stateless     the server stores no orders
"""

from typing import Any

from lab.traffic.ledger import Ledger, Reading
from tooling.plurals import count_of

NUMBERS_SHOWN = 20


def of_reading(reading: Reading, ledger: Ledger, acknowledged: int, retired: int, why: str) -> dict[str, Any]:
    """Return the result of a reading that the ledger has taken over, as plain JSON data.

    acknowledged    how many orders the server has acknowledged until now
    retired         how many of them had been retired before the reading began
    why             the reason why orders could not be read, if there are any
    """
    lost = ledger.lost_count
    found = len(reading.expected - reading.missing)
    unreadable = len(reading.missing & ledger.acknowledged - ledger.lost)
    newer = acknowledged - retired - len(reading.expected)
    if lost:
        verdict = "lost"
    elif unreadable:
        verdict = "unreadable"
    elif reading.expected:
        verdict = "ok"
    else:
        verdict = "unexamined"
    sentences = {
        "Nothing was examined, because no order had been acknowledged.": verdict == "unexamined",
        "Nothing was lost.": verdict == "ok",
        count_of(lost, "acknowledged orders are lost."): lost,
        count_of(unreadable, f"orders cannot be read now: {why}."): unreadable,
        f"{found:,} of {count_of(acknowledged, 'acknowledged orders')} {'was' if found == 1 else 'were'} read back.": found,
        count_of(retired, "older ones were examined by earlier checks, and then deleted."): retired,
        f"{newer:,} came after the check had begun.": newer and found,
    }
    return {
        "verdict": verdict,
        "text": "  ".join(sentence for sentence, is_true in sentences.items() if is_true),
        "acknowledged": acknowledged,
        "found": found,
        "retired": retired,
        "newer": newer,
        "lost": lost,
        "lost_numbers": sorted(reading.lost)[:NUMBERS_SHOWN],
        "doubled": ledger.duplicated_count,
        "unreadable": unreadable,
    }


def of_stateless(acknowledged: int, failed: int) -> dict[str, Any]:
    """Return the result for a server that stores nothing, with the same fields as that of a reading."""
    text = (
        "This server stores no orders, so there is nothing to read back.  "
        f"It has answered {count_of(acknowledged, 'requests')}, and {count_of(failed, 'attempts have failed')}."
    )
    nothing = of_reading(Reading(frozenset()), Ledger(0), 0, 0, "")
    return nothing | {"verdict": "stateless", "text": text, "acknowledged": acknowledged}
