"""Requests that are exempt from one rule or from all rules: by address, user, API key, or path and method."""

from dataclasses import dataclass, field

from .callers import Request
from .client_address import Network, pack
from .paths import Where, readings

ADDRESSES_MAX = 8192
"""For how many addresses the result is cached.  A full cache is cleared."""


@dataclass
class AllowList:
    """Requests that are never limited.  A listed network, user or API key is enough, and so is a match of `where`.

    If `where` has both paths and methods, a request must match both.
    """

    networks: tuple[Network, ...] = ()
    users: frozenset[str] = frozenset()
    api_keys: frozenset[str] = frozenset()
    where: Where | None = None
    user_header: str = ""
    api_key_header: str = "x-api-key"
    _addresses: dict[str, bool] = field(default_factory=dict, repr=False)

    def lets(self, request: Request) -> bool:
        """Return whether `request` is on the allow list, and so is not limited."""
        if self.networks:
            is_listed = self._addresses.get(request.client)
            if is_listed is None:  # it is not cached
                is_listed = self._has(request.client)
            if is_listed:
                return True
        if self.users and (request.user or request.headers.get(self.user_header)) in self.users:
            return True
        if self.api_keys and request.headers.get(self.api_key_header) in self.api_keys:
            return True
        return self.where is not None and self.has_page_of(request)

    def has_page_of(self, request: Request) -> bool:
        """Return whether the method and path of `request` are listed, whoever its caller is."""
        if self.where is None:
            return False

        # If servers disagree about the page that a path means, each of those pages must be exempt.
        for paths in readings(request.path, request.root, request.target):
            if not self.where.matches(request.method, *paths):
                return False
        return self.where.keeps(request.method, request.path, request.root, request.target)

    def _has(self, address: str) -> bool:
        """Return whether `address` is in one of the networks, and cache the result."""
        if len(self._addresses) >= ADDRESSES_MAX:
            self._addresses.clear()
        packed = pack(address)
        is_listed = packed is not None and any(packed in network for network in self.networks)
        self._addresses[address] = is_listed
        return is_listed

    @property
    def reads(self) -> frozenset[str]:
        """Headers that must be in `Request.headers`."""
        names = {self.user_header if self.users else "", self.api_key_header if self.api_keys else ""}
        return frozenset(names - {""})
