"""A *reference* such as `{web-1.port}` or `{lb.admin_port}` stands for a port that is chosen only at the start."""

import re
from collections.abc import Mapping

REFERENCE = re.compile(r"\{([\w.-]+)\.(?:(\w+)_)?port\}")
"""The groups are the name of a process, and the name of one of its further ports or None."""
LOCAL_PORT = re.compile(r"(?:localhost|127\.0\.0\.1|\[::1\]):(\d{1,5})")
"""An address on this machine that has a number in place of a reference."""
_TEXT_OR_COMMENT = re.compile(r"""(?P<text>"(?:\\.|[^"\\\n])*"|'[^'\n]*')|#.*""")
STAND_INS = 1024
"""The first of the ports that replace references while a file is only checked."""


def reference_to(process: str, port_name: str = "port") -> str:
    """Return the reference to the main port of a process, or to a further one such as "admin"."""
    return f"{{{process}.port}}" if port_name == "port" else f"{{{process}.{port_name}_port}}"


def references_in(text: str) -> list[str]:
    """Return each reference in a text once."""
    return list(dict.fromkeys(found[0] for found in REFERENCE.finditer(text)))


def without_comments(text: str) -> str:
    """Return a TOML text without its comments.  A `#` within quotes begins none."""
    return _TEXT_OR_COMMENT.sub(lambda found: found["text"] or "", text)


def filled_in(text: str, ports: Mapping[str, int]) -> str:
    """Return `text` with a number in place of each reference that is a key of `ports`."""
    return REFERENCE.sub(lambda found: str(ports.get(found[0], found[0])), text)


def stand_ins(text: str) -> dict[str, int]:
    """Return a different port for each reference in `text`, so that the text can be checked before any port is chosen."""
    return {reference: port for port, reference in enumerate(references_in(text), STAND_INS)}
