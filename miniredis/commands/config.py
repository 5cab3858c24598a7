"""CONFIG, which shows and changes the settings of a running server.

`settings/options.py` lists the directives, and `serving.config` reads, checks and rewrites them.  CONFIG SET changes
all the given directives or none: it checks every value before it changes one.  If a part of the server cannot apply the
new values, the old ones are put back.
"""

import logging
from typing import TYPE_CHECKING

from miniredis.command import ADMIN, LOADING, NOSCRIPT, STALE, command
from miniredis.errors import RedisError, SyntaxFault
from miniredis.introspection.help import add_help
from miniredis.settings.options import OPTIONS
from miniredis.wire.replies import OK, Status
from miniredis.wire.requests import Request
from serving.config import SettingError, UnknownOption

if TYPE_CHECKING:
    from miniredis.session import Session

logger = logging.getLogger("miniredis")

ADMINISTRATION = ADMIN | NOSCRIPT | LOADING | STALE

NOT_WHILE_LOADING = {"appendonly", "dir", "repl-diskless-load"}
"""The directives that choose the data files.  A log that starts when half of the data is loaded would lose the rest."""


def without_secrets(request: Request) -> Request:
    """Return a CONFIG SET request as the slow log may show it: without secret values."""
    shown = list(request)
    for at in range(2, len(shown) - 1, 2):
        option = OPTIONS.find(shown[at].decode("latin-1"))
        if option is not None and option.secret:
            shown[at + 1] = b"(redacted)"
    return shown


@command("CONFIG GET parameter [parameter ...]", ADMINISTRATION, since="2.0.0", group="server")
def config_get(session: Session, *patterns: bytes) -> dict[bytes, bytes]:
    """Return the directives that match any of the glob patterns, with their values.  O(N) in the directives."""
    session.engine.data_folder.refresh_name()
    found = session.engine.settings.get(*(pattern.decode("utf-8", "surrogateescape") for pattern in patterns))
    return {name.encode(): text.encode("utf-8", "surrogateescape") for name, text in found}


@command(
    "CONFIG SET parameter value [parameter value ...]",
    ADMINISTRATION,
    since="2.0.0",
    group="server",
    redact=without_secrets,
)
def config_set(session: Session, *words: bytes) -> Status:
    """Change directives, all of them or none.  O(N) in the directives given."""
    if len(words) % 2:
        raise SyntaxFault
    texts = [word.decode("utf-8", "surrogateescape") for word in words]
    names = texts[::2]
    values = texts[1::2]
    if session.engine.loading and any(name.lower() in NOT_WHILE_LOADING for name in names):
        raise RedisError("LOADING Redis is loading the dataset in memory")

    protected = session.engine.settings.enable_protected_configs
    allowed = protected == "yes" or (protected == "local" and session.is_local)
    session.engine.data_folder.refresh_name()
    default_user = session.engine.acl.default
    try:
        session.engine.settings.set(zip(names, values, strict=True), protected=allowed)
    except UnknownOption as error:
        raise RedisError(f"ERR Unknown option or number of arguments for CONFIG SET - '{error.name}'") from None
    except SettingError as error:
        # Putting the old requirepass back has removed the passwords of ACL SETUSER.
        session.engine.acl.put(default_user)
        raise RedisError(
            f"ERR CONFIG SET failed (possibly related to argument '{error.name}') - {error.reason}"
        ) from None

    changed = {OPTIONS.named[name.lower()].name for name in names}
    ignored = [name for name in session.engine.settings.without_effect if name in changed]
    if ignored:
        logger.info("Without effect here: %s", ", ".join(ignored))
    return OK


@command("CONFIG RESETSTAT", ADMINISTRATION, since="2.0.0", group="server")
def config_resetstat(session: Session) -> Status:
    """Set the counters of INFO back to zero.  O(1)."""
    session.engine.reset_statistics()
    return OK


@command("CONFIG REWRITE", ADMINISTRATION, since="2.8.0", group="server")
def config_rewrite(session: Session) -> Status:
    """Write the current settings into the configuration file, keeping its comments and order.  O(1)."""
    host = session.engine.host
    if not host.facts.config_file:
        raise RedisError("ERR The server is running without a config file")
    session.engine.data_folder.refresh_name()
    session.engine.acl.update_settings()
    try:
        host.rewrite_config()
    except OSError as error:
        raise RedisError(f"ERR Rewriting config file: {error.strerror}") from None
    except ValueError as error:
        raise RedisError(f"ERR Rewriting config file: {error}") from None
    return OK


add_help("CONFIG", since="5.0.0")
