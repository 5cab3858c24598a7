"""Service discovery: the backends of a pool come from a watched file, or register themselves.  README.md has the tour."""

from .file import Backends, BackendsFile, logger, read_backends

__all__ = ["Backends", "BackendsFile", "logger", "read_backends"]
