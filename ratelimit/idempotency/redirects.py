"""Redirects that a client follows with the same method, body and key: 307 and 308 (RFC 9110 §15.4.8, §15.4.9).

    POST /orders    307 to /orders/     is stored in the key's record, NAME
    POST /orders/   201                 is stored in a further record, NAME+

A retry begins at either target, and gets the same responses.  If the redirect only freed the key for the second
request, a retry of the first would be refused as a different request.

A redirect that changes only the scheme or the host does release the key.  Both requests have the same fingerprint, so
a stored redirect would be replayed forever.
"""

import re
from urllib.parse import unquote_to_bytes

from .answer import Answer

STATUSES = (307, 308)
HOPS_MAX = 5
ORIGIN = re.compile(rb"^(?:https?:)?//[^/?]*", re.IGNORECASE)


def is_redirect(stored: bytes) -> bool:
    """Return whether a stored response asks for the same request elsewhere."""
    try:
        return Answer.decode(stored).status in STATUSES
    except ValueError:  # the record has no response
        return False


def keeps_target(answer: Answer, target: bytes) -> bool:
    """Return whether `answer` redirects a request for `target` to the same path and query."""
    if answer.status not in STATUSES:
        return False
    for name, value in answer.headers:
        if name.lower() == b"location":
            new_target = ORIGIN.sub(b"", value) or b"/"
            if unquote_to_bytes(new_target) == unquote_to_bytes(target):
                return True
    return False
