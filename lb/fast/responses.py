"""A backend's connection that takes a usual response without its reader.  A reader may skip this file."""

from ..backend import Backend
from ..frontend import Shared
from ..l7.backend_connection import BackendConnection
from ..wire.reader import VIEW_BYTES, response_reader
from .usual_heads import usual_response


class FastBackendConnection(BackendConnection):
    """One connection to a backend, with the fast path for usual heads."""

    __slots__ = ()

    def __init__(self, shared: Shared, backend: Backend) -> None:
        super().__init__(shared, backend)
        self._reader = response_reader(usual_response)

    def data_received(self, data: bytes) -> None:
        """Do in fewer steps what the plain method does, if `data` is exactly one small, usual response."""
        forward = self._forward
        reader = self._reader
        if forward is not None and not reader.buffer and reader.trailers is not None and not self.giving_way:
            head = usual_response(data) if len(data) < VIEW_BYTES else None
            if head is not None and head.length == len(data) - head.size and self._head.method != b"HEAD":
                self._may_be_stale, now = False, self.now()
                self.reusable &= head.keep_alive and head.status < 500
                self._response_read(forward, now)
                forward.answer_head(head, data[head.size :], now)
                return
        BackendConnection.data_received(self, data)
