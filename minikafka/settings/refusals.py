"""All the reasons why a node cannot start, in one error, so that a user need not start it once for each.

    refusals = Refusals()
    with refusals:               a SettingError ends this block, and is kept
        check_one_thing()
    refusals.raise_any()

A function that takes `refusals` has the default AT_ONCE, with which it raises the first error as usual.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext

from serving.config import SettingError

Collector = AbstractContextManager[None]
AT_ONCE: Collector = nullcontext()


def refusal_at(where: str, reason: str) -> SettingError:
    """Return an error that names only the variable or file `where`, and shows no value."""
    return SettingError(name="", value="", where=where, reason=reason)


class Refusals:
    """Keeps the SettingError of each `with` block.  `shown` returns an error in the form that may be printed."""

    def __init__(self, shown: Callable[[SettingError], SettingError]) -> None:
        self.shown = shown
        self.errors: dict[str, SettingError] = {}  # by their text, because several listeners may refuse one setting

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> bool:
        if isinstance(error, SettingError):
            self.add(error)
        return isinstance(error, SettingError)

    def add(self, error: SettingError) -> None:
        self.errors[str(self.shown(error))] = self.shown(error)

    def raise_any(self) -> None:
        """Raise a SettingError that has one line for each error, if there are any."""
        if len(self.errors) > 1:
            raise SettingError("", "", "", "\n  also: ".join(self.errors)) from None
        for error in self.errors.values():
            raise error from None
