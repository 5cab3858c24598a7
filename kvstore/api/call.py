"""One HTTP request, with the names in its path decoded."""

import asyncio
import json
from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext
from functools import cached_property
from typing import Any
from urllib.parse import unquote_to_bytes

from aiohttp import web

from ..cluster.buckets import Quorum, count_of, quorum_of, switch_of
from ..errors import BadRequest, NoAnswer, TooLarge
from ..keys import DEFAULT_TYPE, key_of, prefix_of
from ..node import Node

TIMEOUT_MS_MAX = 86_400_000
BODY_SILENCE_S = 60.0
BODY_TOO_LARGE = "the body may have at most {} bytes"
JSON_BYTES_MAX = 64 * 1024
JSON_NESTING_MAX = 200
"""The most lists and objects in a JSON body.  It bounds their depth, so that every node can read them again."""


class Call:
    """What a handler gets.

    names     the "type", "bucket" and "key" of the path, where it has them; they come in quoted, and are kept decoded
    prefix    the prefix of the bucket in the path, or of the bucket type if there is no bucket
    """

    def __init__(self, node: Node, request: web.BaseRequest, names: Mapping[str, str | None]) -> None:
        self.node = node
        self.request = request
        self.names = {part: _unquoted(name) for part, name in names.items() if name}
        bucket_type = self.names.get("type", DEFAULT_TYPE)
        if "bucket" in self.names:
            self.prefix = prefix_of(bucket_type, self.names["bucket"])
        else:
            self.prefix = prefix_of(bucket_type)

    @property
    def key(self) -> bytes:
        """The key as it is stored: the bucket's prefix, and then the name in the URL."""
        return key_of(self.prefix, self.names["key"])

    @cached_property
    def properties(self) -> dict[str, Any]:
        """The properties of the request's bucket, such as N, R and W."""
        return self.node.view.properties(self.prefix)

    @cached_property
    def quorum(self) -> Quorum:
        """The quorum of the request.  For a DELETE, `rw` stands for both `r` and `w`."""
        query = self.request.query
        properties = self.properties
        if self.request.method != "DELETE":
            return quorum_of(properties, query)
        properties = {**properties, **_expand_rw(properties)}  # the bucket's `rw` wins over its `r` and `w`
        parameters = {**_expand_rw(query), **query}  # in the query, `r` and `w` win over `rw`
        return quorum_of(properties, parameters)

    def switch(self, name: str) -> bool:
        """Return whether the query has `name=true`.  Raises BadRequest."""
        return switch_of(name, self.request.query.get(name, "false"))

    def deadline(self) -> AbstractAsyncContextManager[None]:
        """Return a block that raises NoAnswer after the milliseconds of `?timeout=`, if that is given.  Raises BadRequest."""
        given = self.request.query.get("timeout")
        if given is None:
            return nullcontext()
        timeout_ms = count_of("timeout", given, TIMEOUT_MS_MAX)
        return _timeout(timeout_ms / 1000)

    async def body(self, size_max: int) -> bytes:
        """Return the request's body.  Raises TooLarge or BadRequest."""
        request = self.request
        if "Content-Range" in request.headers:  # RFC 9110 §14.5: a part must not be taken for the whole
            raise BadRequest("Content-Range is not supported: send the whole value")
        if (request.content_length or 0) > size_max:
            raise TooLarge(BODY_TOO_LARGE.format(size_max))

        waits_for_permission = request.headers.get("Expect", "").lower() == "100-continue"
        if waits_for_permission and request.transport:
            request.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")

        body = bytearray()
        while not request.content.at_eof():
            try:
                async with asyncio.timeout(BODY_SILENCE_S):
                    body += await request.content.readany()
            except OSError, web.RequestPayloadError:
                raise BadRequest("the body is incomplete") from None
            if len(body) > size_max:  # a chunked body has no Content-Length
                raise TooLarge(BODY_TOO_LARGE.format(size_max))
        return bytes(body)

    async def json_field(self, name: str, kind: type) -> Any:
        """Return one field of the JSON object in the body.  Raises BadRequest if it is missing or of another kind."""
        document = await self.json_object(name, kind)
        return document[name]

    async def json_object(self, name: str, kind: type) -> dict[str, Any]:
        """Return the JSON object in the body.  Raises BadRequest unless it has the field `name` of the given kind."""
        body = await self.body(JSON_BYTES_MAX)
        document = _parse_json(body)
        if not isinstance(document, dict) or not isinstance(document.get(name), kind):
            raise BadRequest(f"the body must be JSON of the form {json.dumps({name: kind()})}")
        return document


def _parse_json(body: bytes) -> Any:
    """Return the JSON document in `body`, or None if it is malformed or may be nested too deeply."""
    if body.count(b"[") + body.count(b"{") > JSON_NESTING_MAX:
        return None
    try:
        document = json.loads(body)
        json.dumps(document, allow_nan=False)  # Python reads NaN and Infinity, which are not JSON
    except ValueError:
        return None
    return document


@asynccontextmanager
async def _timeout(seconds: float) -> AsyncIterator[None]:
    """Cancel the block after `seconds`, and raise NoAnswer."""
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError:
        raise NoAnswer("request timed out") from None


def _unquoted(name: str) -> bytes:
    """Return the bytes of a name in a path.  Riak's clients write a space as "+"."""
    return unquote_to_bytes(name.replace("+", " ").encode(errors="surrogateescape"))


def _expand_rw(given: Mapping[str, Any]) -> dict[str, Any]:
    """Return `r` and `w` with the value of `rw`, or nothing if `given` has no `rw`."""
    return {"r": given["rw"], "w": given["rw"]} if "rw" in given else {}
