"""The settings that decide what a fault costs, such as Kafka's `acks`.

The file of each server's client declares its settings, and lists them in `Client.SETTINGS`.  There are two kinds:

    the client behaves differently    it asks `self.value_of(SETTING)` when it opens, sends or consumes
    an option in the server changes   `Client.apply` changes it before the first order, and puts it back after the last

The values are kept only in the memory of the lab.  So each run of the lab begins with the defaults.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass


@dataclass(frozen=True)
class Setting:
    """One row of the table of settings."""

    name: str  # as in `mini traffic start --set NAME=VALUE`; it is unique
    server: str
    values: tuple[str, ...]
    default: str  # what the traffic does if nobody has changed the setting
    description: str  # the real option that it stands for, and what its values do
    whole_server: bool = False  # whether it also changes what the server's other clients see


def valid_values(requested: object, settings: Iterable[Setting]) -> dict[str, str]:
    """Return a user's values by the names of their settings, without the defaults.  Raises ValueError."""
    known = {setting.name: setting for setting in settings}
    if not isinstance(requested, Mapping):
        raise ValueError('give the settings by their names, as in {"acks": "1"}')
    for name, value in requested.items():
        if name not in known:
            raise ValueError(f"no setting is called {name!r}; there is {', '.join(known)}")
        if value not in known[name].values:
            raise ValueError(f"the setting {name} has no value {value!r}; it has {', '.join(known[name].values)}")
    return {name: value for name, value in requested.items() if value != known[name].default}
