"""Riak's HTTP API for one key: fetch, store, delete, and the preference list.

The header X-Riak-Vclock carries the key's vector clock.  A client gets it with a read, and sends it back with its write.

A write with a conditional header, such as If-Match, takes a path of its own: see requests/conditional.py.
"""

from functools import partial

from aiohttp import web

from ..cluster.buckets import keeps_siblings
from ..encoding import decode
from ..errors import BadRequest, NoQuorum, NotFound, Unreadable
from ..keys import partition_of
from ..network.peers import result_of
from ..replica import VALUE_BYTES_MAX, Change
from ..versions import Headers, Vector, Versions
from ..wire.conditions import UNCONDITIONAL, Condition
from ..wire.context import decode_context, encode_context
from ..wire.riak_http import answer_for, headers_to_keep, is_modified_since, matches, vtag_of
from .call import Call

INERT: Headers = (("Content-Security-Policy", "sandbox"), ("X-Content-Type-Options", "nosniff"), ("Vary", "Accept"))
"""Headers for every stored value.  A stored HTML page must not run scripts with the rights of this port."""


async def fetch(call: Call) -> web.Response:
    """Answer with the value or the siblings of a key.  `?vtag=` picks one sibling, and `?local=true` asks no other node."""
    request = call.request
    if call.switch("local"):
        own_copy = call.node.replica.read(call.key)
        versions = _visible(call, decode(own_copy))
    else:
        versions = await _read(call)

    vtag = request.query.get("vtag")
    if vtag:
        chosen = tuple(sibling for sibling in versions.siblings if vtag_of(sibling) == vtag)
        versions = Versions(versions.context(), chosen)

    _condition_of_read(call).check_unchanged(versions)
    if "If-None-Match" in request.headers:
        client_has_it = matches(request.headers["If-None-Match"], versions)
    elif since := request.if_modified_since:
        client_has_it = versions.exists and not is_modified_since(versions.siblings, since.timestamp())
    else:
        client_has_it = False

    response = _response_for(call, versions)
    if client_has_it:
        return web.Response(status=304, headers=response.headers)
    return response


async def store(call: Call) -> web.Response:
    """Write the body.  It replaces the siblings that X-Riak-Vclock has seen, or all if the bucket keeps none."""
    headers = headers_to_keep(call.request.headers.items())
    wants_body = call.switch("returnbody")
    _refuse_local(call)
    overwrite = not keeps_siblings(call.properties)
    context = _context(call)
    value = await call.body(VALUE_BYTES_MAX)
    copy = await _write(call, Change(value, context, overwrite, headers), wants_body)
    if not wants_body:
        return web.Response(status=204)
    versions = _visible(call, decode(copy))
    return _response_for(call, versions)


async def create(call: Call) -> web.Response:
    """Write the body under a new random key, and return the key in Location."""
    name = call.node.random.randbytes(16).hex()
    call.names["key"] = name.encode()
    response = await store(call)
    response.set_status(201)
    response.headers["Location"] = f"{call.request.rel_url.raw_path.rstrip('/')}/{name}"
    return response


async def delete(call: Call) -> web.Response:
    """Write a tombstone.  Without X-Riak-Vclock, the key is read first, and what that finds is deleted."""
    _refuse_local(call)
    overwrite = not keeps_siblings(call.properties)
    context = _context(call)
    if not context and _condition_of_write(call) == UNCONDITIONAL:  # a conditional write reads the key anyway
        try:
            read = await _read_siblings(call)
        except (Unreadable, NoQuorum) as error:
            async with call.deadline():
                await call.node.coordinator.delete_unread(call.key, call.quorum, error)
            return web.Response(status=204)
        if not _visible(call, read).exists:
            if read.exists:  # a later delete hides a value, and this tombstone replaces both
                await _write(call, Change(None, read.context()), wants_copy=False)
            raise NotFound("not found")
        context = read.context()
    await _write(call, Change(None, context, overwrite), wants_copy=False)
    return web.Response(status=204)


async def preflist(call: Call) -> web.Response:
    """Answer with the nodes that a request would go to: the owners that are up, and a fallback for each other one."""
    node = call.node
    partition = partition_of(call.key)
    owners, _, _, fallbacks = node.coordinator.preference(call.key, call.quorum)
    up = [name for name in owners + fallbacks if node.view.membership.is_up(name)]
    entries = [{"partition": partition, "node": name, "primary": name in owners} for name in up[: len(owners)]]
    return web.json_response({"preflist": entries})


async def _read(call: Call) -> Versions:
    """Read the key with the request's quorum, and return what the client may see."""
    return _visible(call, await _read_siblings(call))


async def _read_siblings(call: Call) -> Versions:
    """Read the key with the request's quorum, and return all its siblings, even if the bucket hides some."""
    async with call.deadline():
        versions: Versions = await result_of(partial(call.node.coordinator.get, call.key, call.quorum))
    return versions


async def _write(call: Call, change: Change, wants_copy: bool) -> bytes:
    """Write a change if the request's conditions hold.  Return the new copy if `wants_copy` is set."""
    condition = _condition_of_write(call)
    async with call.deadline():
        if condition != UNCONDITIONAL:
            return await call.node.conditional_writes.put(call.key, change, condition, call.quorum, wants_copy)
        put = partial(call.node.coordinator.put, call.key, change, call.quorum, wants_copy)
        copy: bytes = await result_of(put)
    return copy


def _refuse_local(call: Call) -> None:
    """Raise BadRequest if a write has `?local=true`."""
    if call.switch("local"):
        raise BadRequest("local=true is for reading")


def _visible(call: Call, versions: Versions) -> Versions:
    """Return what the client may see: all siblings, or only the last write if the bucket keeps none."""
    return versions if keeps_siblings(call.properties) else versions.last_write()


def _context(call: Call, header: str = "X-Riak-Vclock") -> Vector:
    """Return the vector clock that the client has sent, which says what it had read."""
    return decode_context(call.request.headers.get(header, "").strip(), call.key, call.node.view.ring.cluster)


def _response_for(call: Call, versions: Versions) -> web.Response:
    """Return the HTTP response with these versions, and with the context for the client's next write."""
    status, headers, body = answer_for(versions, call.request.headers.get("Accept", ""))
    context = encode_context(versions.context(), call.key, call.node.view.ring.cluster)
    if context:
        headers = (("X-Riak-Vclock", context.decode()), *headers)
    return web.Response(status=status, headers=headers + INERT, body=body)


def _condition_of_read(call: Call) -> Condition:
    """Return the conditional headers that both a read and a write may have."""
    request = call.request
    since = request.if_unmodified_since
    return Condition(
        match=_etags(request, "If-Match"),
        none_match=_etags(request, "If-None-Match"),
        unmodified_since_s=since.timestamp() if since else None,
    )


def _condition_of_write(call: Call) -> Condition:
    """Return the conditional headers of a write, with Riak's own.  Raises BadRequest."""
    condition = _condition_of_read(call)
    if "X-Riak-If-Not-Modified" not in call.request.headers:
        return condition
    return condition._replace(seen=_context(call, "X-Riak-If-Not-Modified"))


def _etags(request: web.BaseRequest, header: str) -> str | None:
    """Return the value of a header with ETags, or None.  Bytes that are not UTF-8 could not be sent on, and are replaced."""
    if header not in request.headers:
        return None
    return request.headers[header].encode(errors="replace").decode()
