"""A whole configuration: all that lb.toml and the files that it names have said.  A reload makes a new one."""

import ssl
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from ratelimit.matching.rules import RuleSet

from .listeners import ListenerSettings
from .pools import BackendSettings, BackendTls, FixedResponse, PoolSettings


class ConfigError(Exception):
    """A configuration cannot be used.  The text has a line for each mistake."""


@dataclass(frozen=True)
class Files:
    """How the files that a configuration names are reached.  main.py hands in the machine's own.

    read          returns the bytes of a file; raises OSError
    signature     returns a value that changes when the file does
    tls_context   takes the paths of a certificate, its key and the clients' authorities; raises ValueError
    backend_tls   returns the context for TLS to the backends of a pool; raises ValueError
    """

    read: Callable[[str], bytes]
    signature: Callable[[str], Any]
    tls_context: Callable[[str, str, str | None], ssl.SSLContext]
    backend_tls: Callable[[BackendTls], ssl.SSLContext] | None = None


@dataclass(frozen=True, slots=True)
class ListenerConfig:
    """The settings of a listener with the content of the files that they name."""

    settings: ListenerSettings
    tls_contexts: tuple[ssl.SSLContext, ...]  # one for each of `settings.tls`
    rules: RuleSet | None
    error_pages: Mapping[int, FixedResponse]
    authorities: bytes  # the content of `settings.client_authorities`


@dataclass(frozen=True, slots=True)
class Configuration:
    """Everything that a reload replaces."""

    listeners: tuple[ListenerConfig, ...]
    pools: Mapping[str, PoolSettings]
    discovered: Mapping[str, tuple[BackendSettings, ...]]  # what the `backends_file` of each pool held when it was read
    warnings: tuple[str, ...]  # settings that probably do not do what was meant, each with its line
