"""Balancing at layer 7: the balancer reads each HTTP request, and decides by its content where it goes.

A *listener* is a port of the balancer, and a *pool* is a group of backends.  A listener's *routes* may say:

    host api.example.org    ──▶  the pool "api", but a tenth of the users go to the pool "api-canary"
    path /old               ──▶  a redirect, for which no backend is needed
    anything else           ──▶  the listener's own pool

So two requests on one connection may go to different pools, which is not possible at layer 4.

This file decides, and edits the request for its backend, but sends nothing.  exchange.py carries the decision out: it sends
the request to a backend of the pool, and passes the response back.
"""

from dataclasses import replace

from ..config.listeners import Handling
from . import own_responses, routes
from .edits import edited
from .interfaces import Failure
from .own_responses import OwnResponse
from .request import Request

type PoolName = str

HOP_COUNTING_METHODS = (b"TRACE", b"OPTIONS")
"""With these methods, the field Max-Forwards limits the number of proxies that a request passes.  RFC 9110 §7.6.2."""


def decide(request: Request) -> Failure | OwnResponse | PoolName:
    """Return why `request` is refused, or the balancer's own response to it, or the pool that is to serve it.

    The request's *head* has arrived, which is its request line and its header fields.  Its body may still be on the way.
    """
    # 1. Follow the first route that matches the host, the path, the method and the header fields.
    listener = request.frontend.settings
    if listener.routes:
        route = request.find_route()
        refusal = request.follow_route(route)  # a route may be closed to this client, for example
        if refusal is not None:
            return refusal
    route_settings = request.route_settings  # those of the route that it has followed, or else those of the listener

    # 2. Refuse a body that is too long.  If its length is not known yet, it is checked later, as it arrives.
    known_body_bytes = request.head.length or len(request.body or b"")
    if known_body_bytes > request.max_body:
        return request.body_too_long()

    # 3. Respond without a backend if the request is to go no further.
    if route_settings.pool is None:
        return own_responses.in_place_of_a_backend(request)  # a redirect, a fixed response, or 404
    if request.head.method in HOP_COUNTING_METHODS:
        may_go_on = request.spend_hop()
        if not may_go_on:
            return own_responses.in_place_of_a_backend(request)

    # 4. Otherwise a pool gets it.
    _edit_for_backend(request, route_settings)
    return choose_pool(request, route_settings)


def _edit_for_backend(request: Request, route_settings: Handling) -> None:
    """Set and remove header fields, and replace the host, as the listener and the route say."""
    listener = request.frontend.settings
    if listener.request_headers or route_settings.request_headers:
        request.fields = edited(
            request.fields, listener.request_headers, route_settings.request_headers, request.variables
        )

    backend_host = route_settings.backend_host or listener.backend_host
    if backend_host:
        request.head = replace(request.head, authority=backend_host)  # the authority is the field Host
    elif not request.head.authority:  # HTTP/1.0 may leave it out, so use the address to which the client has connected
        request.head = replace(request.head, authority=request.caller.own_authority)


def choose_pool(request: Request, route_settings: Handling) -> PoolName:
    """Return the pool of a route.  A *split* sends a share of the users to another pool, as for a canary release."""
    assert route_settings.pool is not None
    split = route_settings.split
    if split is not None:
        user = request.value_of(split.by) or request.client  # such as a cookie, or else the client's address
        if routes.is_in_share(split, user):  # by a hash, so that a user always gets the same pool
            return split.pool
    return route_settings.pool
