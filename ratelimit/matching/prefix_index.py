"""An index that finds the few rules or routes that may match a path, so that the others need not be tried.

    pattern             prefix
    0  /api/{id}/keys   /api          /api/7/keys  ──▶  0, 2
    1  /login           /login        /login       ──▶  1, 2
    2  **.png           (empty)

The caller still tries each candidate.  So the index may find too many, but never too few.
"""

from collections.abc import Iterable


class PrefixIndex:
    """The numbers of some items, by their prefixes.  An item may have several."""

    def __init__(self, prefixes_of_items: Iterable[Iterable[str]]) -> None:
        self._numbers: dict[str, list[int]] = {}
        for number, prefixes in enumerate(prefixes_of_items):
            for prefix in prefixes:
                self._numbers.setdefault(prefix, []).append(number)
        self._lengths = set(map(len, self._numbers))

    def find(self, *texts: str) -> list[int]:
        """Return the sorted numbers of the items that have a prefix of one of the `texts`."""
        found: set[int] = set()
        for text in texts:
            for length in self._lengths:
                found.update(self._numbers.get(text[:length], ()))
        return sorted(found)
