"""What live_settings/NAME.py needs to declare its cases."""

import asyncio
from dataclasses import dataclass

from tests.contracts.settings.tables import excused


@dataclass(frozen=True)
class Case:
    """A case of LIVE_SETTINGS: settings that can be changed in one way while the server runs.

    run        gets a seed, the values for the start, and those for each change.  It runs the server with some clients,
               and returns `fields_of` the server
    values     returns the usual values and the other values, each by the name of the setting
    may_stay   {patterns: reason} for the fields that may be stale.  Spaces separate the patterns.  A pattern
               matches the name or the path of a `Field`, and fails the test if it matches none that is stale
    """

    run: object
    values: object
    may_stay: dict


def without(left_out, settings):
    """Return the dictionary `settings` without the names that match `left_out`, which is {patterns: reason}."""
    names = excused(settings, left_out)
    return {name: each for name, each in settings.items() if name not in names}


async def until_second(second):
    """Wait until this moment of the virtual time, so that a step begins at the same moment in each run."""
    await asyncio.sleep(second - asyncio.get_running_loop().time())
