"""A server with its management site, and the means to compare its answers with RabbitMQ's."""

import json
import re
from base64 import b64encode
from contextlib import asynccontextmanager

from aiohttp import ClientSession

from tests.minirabbit.live_server import live_server

CHANGING = {
    "memory", "idle_since", "node", "user_who_performed_action", "message_stats", "consumer_capacity", "consumer_utilisation",
}  # fmt: skip
"""Fields whose values differ from run to run, or belong to Erlang."""
RIGHT = re.compile(r"(configure|write|read) (?=access to)")
"""RabbitMQ 3.13 names the missing right in a refusal; ours has the text of earlier versions."""


@asynccontextmanager
async def site(**settings):
    """A server with its management site, and a function that asks it: (method, path, body) -> (status, value)."""
    async with live_server(management_tcp_port=0, **settings) as live, ClientSession() as session:
        base = f"http://127.0.0.1:{live.server.sites[0].address[1]}"

        async def ask(method, path, body=None, login="guest:guest", **headers):
            headers["Authorization"] = f"Basic {b64encode(login.encode()).decode()}"
            data = body if isinstance(body, bytes) or body is None else json.dumps(body).encode()
            async with session.request(method, f"{base}/api{path}", data=data, headers=headers) as answer:
                text = await answer.text()
                return answer.status, json.loads(text) if text else None

        yield live, ask, base


def without_changing(value):
    """An answer without what differs from run to run."""
    if isinstance(value, dict):
        return {
            name: "".join(RIGHT.sub("", inner).split()) if name == "reason" else without_changing(inner)
            for name, inner in value.items()
            if name not in CHANGING and not name.endswith("_details")
        }
    return [without_changing(each) for each in value] if isinstance(value, list) else value


def shared_fields(ours, theirs):
    """Keep the fields that both answers have: ours lacks Erlang's fields, and RabbitMQ's lacks some of ours."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        both = ours.keys() & theirs.keys()
        pairs = {name: shared_fields(ours[name], theirs[name]) for name in both}
        return {name: pair[0] for name, pair in pairs.items()}, {name: pair[1] for name, pair in pairs.items()}
    if isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        pairs = [shared_fields(*each) for each in zip(ours, theirs, strict=True)]
        return [pair[0] for pair in pairs], [pair[1] for pair in pairs]
    return ours, theirs
