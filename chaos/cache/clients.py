"""The visitors of the site.  Each visit is one request on a connection of its own."""

import asyncio
from contextlib import closing, suppress
from dataclasses import dataclass, field
from random import Random

from chaos.cache.site import Page
from chaos.frame import Streams
from chaos.lb.wire import BROKEN, message, read_body, read_head

TIMEOUT_S = 30.0
BEHAVIOURS: dict[str, dict[str, str]] = {
    "plain": {},
    "reloads": {"cache-control": "no-cache"},
    "picky": {"cache-control": "max-age=2"},
    "frugal": {"cache-control": "max-stale=4"},
    "resumes": {"range": "bytes=7-"},
    "validates": {},  # sends the entity tag that the page has had last
    "peeks": {},  # sends HEAD
    "writes": {},  # sends PUT
    "leaves": {},  # closes its connection early
    "dawdles": {},  # waits before it reads the body
}
"""What a visitor may do, and the fields that it sends for that."""
METHODS = {"peeks": "HEAD", "writes": "PUT"}


@dataclass
class Visit:
    """One request, and what came of it.  `body` stays None unless the response looked complete."""

    number: int
    page: Page
    behaviour: str
    sent: dict[str, str]
    began: float
    ended: float = 0.0
    status: int = 0
    fields: dict[str, str] = field(default_factory=dict)
    body: bytes | None = None


def fields_of(random: Random, number: int, behaviour: str) -> dict[str, str]:
    """Return the fields of a request from one of three users, who may be logged in."""
    user = random.choice(("ann", "bob", "eve"))
    login = random.choice(({}, {}, {"cookie": f"user={user}"}, {"authorization": f"Bearer {user}"}))
    own = {"host": "shop", "x-visit": str(number), "x-name": user, "accept-language": random.choice(("en", "de"))}
    return own | login | BEHAVIOURS[behaviour]


async def play(visit: Visit, streams: Streams, random: Random) -> None:
    """Send the request of `visit`, and fill in what comes back."""
    (reader, writer), method = streams, METHODS.get(visit.behaviour, "GET")
    with closing(writer), suppress(*BROKEN):
        async with asyncio.timeout(random.choice((0.01, 0.05, 0.25)) if visit.behaviour == "leaves" else TIMEOUT_S):
            writer.write(message(f"{method} {visit.page.path} HTTP/1.1", visit.sent, b"", chunked=False)[0])
            line, visit.fields = await read_head(reader)
            visit.status = int(line[1])
            await asyncio.sleep(3 if visit.behaviour == "dawdles" else 0)
            has_body = method != "HEAD" and visit.status not in (204, 304)
            visit.body = await read_body(reader, visit.fields) if has_body else b""
    visit.ended = asyncio.get_running_loop().time()
