"""The table of the HTTP API, and the small handlers that are about the node and not about data."""

import asyncio
import re
from collections.abc import Awaitable, Callable

from aiohttp import web

from ..cluster.buckets import switch_of
from ..errors import BadRequest, KvError, NotFound
from ..inspection import copy_of, status_of
from ..node import Node
from ..stats import ring_of, stats_of
from . import buckets, objects
from .call import Call

Handler = Callable[[Call], Awaitable[web.StreamResponse]]

_EXIT_POLL_S = 0.2
RESOURCES = {
    "riak_kv_wm_buckets": "/buckets",
    "riak_kv_wm_bucket_type": "/types",
    "riak_kv_wm_keylist": "/buckets",
    "riak_kv_wm_object": "/buckets",
    "riak_kv_wm_props": "/buckets",
    "riak_kv_wm_preflist": "/buckets",
    "riak_kv_wm_ping": "/ping",
    "riak_kv_wm_stats": "/stats",
}
"""Riak's clients ask for this list first, to learn which paths the server has."""


async def resources(call: Call) -> web.Response:
    return web.json_response(RESOURCES)


async def ping(call: Call) -> web.Response:
    return web.Response(text="OK")


async def stats(call: Call) -> web.Response:
    return web.json_response(stats_of(call.node))


async def ring(call: Call) -> web.Response:
    return web.json_response(ring_of(call.node))


async def status(call: Call) -> web.Response:
    return web.json_response(status_of(call.node))


async def own_copy(call: Call) -> web.Response:
    return web.json_response(copy_of(call.node, call.key))


async def leave(call: Call) -> web.Response:
    """Make this node hand over its keys and stop.  The response comes before that is done."""
    call.node.changes.leave()
    return web.json_response({"leaving": call.node.view.name}, status=202)


async def exit_notice(call: Call) -> web.Response:
    """Answer when this node begins to stop, and say whether it has left its cluster.  A killed node gives no answer."""
    node = call.node
    # The transport is None if the client has gone.  No event tells of that, so this polls.
    while not node.is_stopping and call.request.transport is not None:  # noqa: ASYNC110
        await asyncio.sleep(_EXIT_POLL_S)
    return web.json_response({"left": node.view.is_dismissed and node.view.leaving})


async def remove(call: Call) -> web.Response:
    """Take the dead members in `{"nodes": [...]}` out of the ring.  `"force": true` accepts a loss of data."""
    document = await call.json_object("nodes", list)
    names = document["nodes"]
    force = switch_of("force", document.get("force", False))
    if not names or not all(isinstance(name, str) and name.isascii() for name in names):
        raise BadRequest("nodes must be a list of names")
    await call.node.changes.remove(tuple(names), force)
    return web.json_response({"removed": names})


async def repair(call: Call) -> web.Response:
    """Make every member deliver its hints and compare its trees now.  The response says how many keys each one repaired."""
    return web.json_response({"repaired": await call.node.repairs.everywhere()})


async def not_supported(call: Call) -> web.Response:
    return web.Response(
        status=501, text="secondary indexes, MapReduce, link walking, search and data types are not supported\n"
    )


TYPE = "(?:/types/(?P<type>[^/]+))?"
BUCKET = TYPE + "/buckets/(?P<bucket>[^/]+)"
KEY = BUCKET + "/keys/(?P<key>[^/]+)"
SHORT_BUCKET = "/riak/(?P<bucket>[^/]+)"
"""Riak's older paths, which have no bucket types.  Some clients, such as riak-js, use only these."""
SHORT_KEY = SHORT_BUCKET + "/(?P<key>[^/]+)"
OBJECT: dict[str, Handler] = {
    "GET": objects.fetch,
    "PUT": objects.store,
    "POST": objects.store,
    "DELETE": objects.delete,
}
PROPERTIES: dict[str, Handler] = {"GET": buckets.get_properties, "PUT": buckets.set_properties}
LACKING: dict[str, Handler] = dict.fromkeys(("GET", "PUT", "POST"), not_supported)

ROUTES: dict[str, dict[str, Handler]] = {
    KEY: OBJECT,
    "/ping": {"GET": ping},
    KEY + "/preflist": {"GET": objects.preflist},
    KEY + "/copy": {"GET": own_copy},
    BUCKET + "/keys": {"GET": buckets.list_names, "POST": objects.create},
    BUCKET + "/props": {**PROPERTIES, "DELETE": buckets.reset_properties},
    TYPE + "/buckets": {"GET": buckets.list_names},
    "/types/(?P<type>[^/]+)/props": PROPERTIES,
    "": {"GET": resources},
    "/stats": {"GET": stats},
    "/admin/ring": {"GET": ring},
    "/admin/status": {"GET": status},
    "/admin/leave": {"POST": leave},
    "/admin/exit": {"GET": exit_notice},
    "/admin/remove": {"POST": remove},
    "/admin/repair": {"POST": repair},
    SHORT_KEY: OBJECT,
    SHORT_BUCKET: {
        "GET": buckets.describe,
        "PUT": buckets.set_properties,
        "POST": objects.create,
        "DELETE": buckets.reset_properties,
    },
    "/riak": {"GET": buckets.list_names},
    KEY + "/.+": LACKING,
    SHORT_KEY + "/.+": LACKING,
    BUCKET + "/(?:index|counters|datatypes)(?:/.*)?": LACKING,
    "/(?:mapred|search|solr)(?:/.*)?": LACKING,
}
"""Patterns of the path as it was sent.  A router that decodes first could not tell `a+b` from `a%2Bb`.

They are tried in this order, so the most frequent ones come first.
"""
_COMPILED = [(re.compile(pattern + "/?"), handlers) for pattern, handlers in ROUTES.items()]


async def answer(node: Node, request: web.BaseRequest) -> web.StreamResponse:
    """Pass a request to its handler, and turn a KvError into its status and one line of text."""
    method = "GET" if request.method == "HEAD" else request.method
    if method != "GET" and "Origin" in request.headers:  # a browser lets any web page POST to this machine
        return web.Response(status=403, text="requests from web pages may only read\n")
    try:
        path = request.rel_url.raw_path
        for pattern, handlers in _COMPILED:
            match = pattern.fullmatch(path)
            if not match:
                continue
            if method not in handlers:
                return web.Response(status=405, headers={"Allow": ", ".join(handlers)}, text="method not allowed\n")
            handler = handlers[method]
            return await handler(Call(node, request, match.groupdict()))
        raise NotFound("no such path; a key is at /buckets/BUCKET/keys/KEY")
    except KvError as error:
        return web.Response(status=error.status, text=f"{error}\n", headers={"X-Content-Type-Options": "nosniff"})
