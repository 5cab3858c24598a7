"""The real machine under the balancer: its files, its clocks and its limits.  The simulation leaves this file out."""

import errno
import os
import ssl
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from random import Random

from ratelimit.config.watched_file import signature
from serving.clock import SystemClock, steady_clock
from serving.dialling import dialling_context
from serving.encodings import read_text
from serving.listener import ListenError, tls_context
from serving.open_files import allow_many_files, open_private
from serving.resolver import look_up

from .config.configuration import ConfigError, Files
from .config.pools import BackendTls
from .frontend import Outside
from .legs.leg import Leg
from .server import Machine

SPARE_FILES = 200
"""Open files that are left for listeners, health checks, logs and the admin port."""


def real_machine(folder: Path, access_log: str) -> Machine:
    """Return this machine.  Relative paths of the configuration start in `folder`.  Raises OSError for the log."""
    return Machine(
        now=time.monotonic,
        wall_ms=SystemClock().now_ms,
        random=Random(),
        secret=os.urandom(32),
        files=files_in(folder),
        write_log=_writer(access_log),
        outside=Outside(look_up, Leg.connect),
        steady_ms=steady_clock(),
    )


def files_in(folder: Path) -> Files:
    """Return the machine's files, with relative paths starting in `folder`."""

    def load_tls(certificate: str, key: str, authorities: str | None) -> ssl.SSLContext:
        try:
            context = tls_context(
                certificate=str(folder / certificate),
                key=str(folder / key),
                key_password="none",  # without any, OpenSSL would ask at the terminal for that of an encrypted key
                authorities="" if authorities is None else str(folder / authorities),
                clients="no" if authorities is None else "yes",
            )
        except ListenError as error:
            raise ValueError(f"{error}; expected PEM files, and a key without a password in {key}") from None
        context.options |= ssl.OP_NO_RENEGOTIATION
        return context

    return Files(
        read=lambda name: (folder / name).read_bytes(),
        signature=lambda name: signature(str(folder / name)),
        tls_context=load_tls,
        backend_tls=partial(_backend_tls, folder),
    )


def _backend_tls(folder: Path, tls: BackendTls) -> ssl.SSLContext:
    """Return the context for TLS to the backends of a pool.  Raises ValueError."""
    key = tls.private_key or tls.certificate
    try:
        context = dialling_context(
            checks="host name" if tls.verify else "nothing",
            authorities=None if tls.authorities is None else str(folder / tls.authorities),
            certificate=None if tls.certificate is None else str(folder / tls.certificate),
            key=None if key is None else str(folder / key),
            key_password="none",  # without any, OpenSSL would ask at the terminal for that of an encrypted key
        )
    except OSError as error:
        using = f"{tls.certificate} with the key in {key}" if error.filename else tls.authorities
        raise ValueError(f"cannot use {using}: {error.strerror}; expected PEM, and a key without a password") from None
    if tls.alpn is not None:
        context.set_alpn_protocols([tls.alpn])
    context.options |= ssl.OP_NO_RENEGOTIATION
    return context


def text_of(path: Path) -> str:
    """Return the text of a configuration file, however an editor has saved it.  Raises ConfigError."""
    try:
        return read_text(str(path))
    except (OSError, ValueError) as error:
        raise ConfigError(f"{path}: {error.strerror if isinstance(error, OSError) else error}") from None


def _writer(path: str) -> Callable[[bytes], None] | None:
    """Return a function that appends to the access log.  It opens the file each time, so a rotation needs no signal."""
    if path in ("off", ""):
        return None

    def write(lines: bytes) -> None:
        if path == "-":
            with open(sys.stdout.fileno(), "wb", closefd=False) as output:
                output.write(lines)
        else:
            with open(path, "ab", opener=open_private) as file:
                file.write(lines)

    try:
        write(b"")  # a path that cannot be written is reported at the start
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT):  # a full disk only costs lines, as admin/access_log.py says
            raise
    return write


def clients_possible() -> int:
    """Raise the limit of open files as far as is allowed, and return how many clients fit: each needs two files."""
    return max(1, (allow_many_files() - SPARE_FILES) // 2)
