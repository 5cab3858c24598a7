"""Which tags may ask each route of the management API, and what the real RabbitMQ 3.13.7 says to that.

    python -m tests.minirabbit.management.levels http://127.0.0.1:15672     ask a real one again, as guest

Each route is asked by three users, first about a virtual host that they may open, and then about one that they may not.
A line of the recording has `+` where the user gets past the check of its rights, and `-` where the answer is 401.
"""

import asyncio
import re
import sys
from base64 import b64encode
from pathlib import Path

from aiohttp import ClientSession
from yarl import URL

from minirabbit.management.site import ROUTES
from tests.minirabbit.management.story import ALL

RECORDED = Path(__file__).with_name("levels.txt")
OURS = ("/summary", "/queues/{vhost}/{name}/peek", "/health/checks/metadata-store/", "/health/checks/quorum-queues-")
"""How the routes begin that RabbitMQ 3.13 lacks."""
TAGS = ("management", "policymaker", "monitoring")
PARTS = {"kind": "q", "port": "1", "within": "1", "unit": "days", "user": "guest"}
"""What stands in the paths.  Every other part is `none`."""


async def levels(base):
    """Create the users, ask every route, and return the lines of a recording."""
    async with ClientSession() as session:

        async def status(method, path, login="guest:guest", body=None):
            headers = {"Authorization": f"Basic {b64encode(login.encode()).decode()}"}
            headers |= {"Content-Type": "application/json", "Connection": "close"}
            url = URL(f"{base}/api{path}", encoded=True)
            async with session.request(method, url, json=body, headers=headers) as answer:
                await answer.read()
                return answer.status

        for vhost in ("open", "closed"):
            await status("PUT", f"/vhosts/{vhost}")
        for tag in TAGS:
            await status("PUT", f"/users/{tag}", body={"password": "x", "tags": tag})
            await status("PUT", f"/permissions/open/{tag}", body=ALL)
        lines = []
        for method, route, _, _ in (row for row in ROUTES if not row[1].startswith(OURS)):
            marks = ""
            for vhost in ("open", "closed"):
                parts = {**PARTS, "vhost": vhost}
                path = re.sub(r"\{(\w+).*?\}", lambda part, parts=parts: parts.get(part[1], "none"), route)
                marks += "".join(["-" if await status(method, path, f"{tag}:x") == 401 else "+" for tag in TAGS]) + " "
            lines.append(f"{marks}{method} {route}")
        return lines


if __name__ == "__main__":
    RECORDED.write_text("\n".join(asyncio.run(levels(sys.argv[1]))) + "\n")
