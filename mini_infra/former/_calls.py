"""Adapters for calls of earlier releases.  Each gets the present function, and then the arguments of the former call.

mini_former/tables/_calls.py says how such a call is recognised.
"""

from collections.abc import Callable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

Present = Callable[..., Any]


# Classes whose fields have moved


def _naming(fields: str, after: int) -> Present:
    """Return an adapter that passes the first `after` arguments as they are, and the others under these names."""

    def adapter(present: Present, instance: object, /, *arguments: Any, **keywords: Any) -> None:
        names = fields.split()
        if len(arguments) > after + len(names):
            raise TypeError(f"{type(instance).__name__}() got too many positional arguments")
        moved = dict(zip(names, arguments[after:], strict=False))
        present(instance, *arguments[:after], **moved, **keywords)

    return adapter


history = _naming("power_failures violations lost", after=14)
member = _naming("expected", after=4)
plan = _naming(
    "faults load_s pause_s request_deadline_s think_s rewrite_chance double_kill_chance idle_crash_chance "
    "start_deadline_s recovery_deadline_s",
    after=4,
)
process = _naming("exit_code _stop _force", after=2)
process_facts = _naming("port executable config_file listeners system_memory", after=2)
server = _naming("beside", after=9)


def script(present: Present, /, *arguments: Any, flags: frozenset[bytes] | None, **keywords: Any) -> None:
    present(*arguments, declared=flags, **keywords)


# Functions of lb


async def dial(present: Present, user: Any, address: Any, preface: bytes, tls: Any, on_accepted: Present) -> Any:
    """The former function called `on_accepted` between the connect and the TLS handshake."""
    from lb.legs.dialling import TlsLayer
    from lb.wire.tls import Tls

    layer = None
    if tls is not None:
        server_name = tls.server_name or address.host_name
        layer = TlsLayer(user, Tls(tls.context, server_name.rstrip(".")))
    transport = await present(layer or user, address, preface, None)
    on_accepted()
    if layer is None:
        return transport
    await layer.shake_hands()
    return layer


async def probe(
    present: Present,
    backend: Any,
    check: Any,
    send_proxy: str | None,
    tls: Any = None,
    http2: bool = False,
    on_unreachable: Present = lambda: None,
) -> Any:
    """The former function called `on_unreachable` if not even the backend's kernel had answered."""
    from .lb_names import UNREACHABLE_REASONS

    failure = await present(backend, check, send_proxy, tls, http2)
    if failure in UNREACHABLE_REASONS:  # a busy process times out too, but its kernel accepts a plain connect
        only_connect = replace(check, path=None, grpc=False)
        if await present(backend, only_connect, send_proxy) in UNREACHABLE_REASONS:
            on_unreachable()
    return failure


# Functions of minikafka


def parse_listener(present: Present, text: str, setting: str) -> Any:
    settings = SimpleNamespace(where={})  # an error then names no line of a file
    return present(settings, text, setting)


def value_after(present: Present, state: Any, resource_type: int, current: str | None, change: object) -> Any:
    return present(state.settings.options.get(resource_type), resource_type, current, change)


def describe(present: Present, broker: Any, topic: object, listener: str, operations: int) -> Any:
    return present(broker.image, topic, _context(listener), operations)


def describe_partition(present: Present, broker: Any, index: int, registration: object, listener: str) -> Any:
    return present(broker.image, index, registration, _context(listener))


def _context(listener: str) -> SimpleNamespace:
    """Return the context of a client that knows all error codes.  The former functions assumed such a client."""
    from minikafka.handlers.metadata import LISTENER_NOT_FOUND_SINCE

    return SimpleNamespace(listener=listener, api_version=LISTENER_NOT_FOUND_SINCE)


def failed(present: Present, broker: Any, topic_id: bytes | None, index: int, error: Any, log_start_offset: int) -> Any:
    """The former function also named the current leader, which the handler adds today."""
    response = present(index, error, log_start_offset)
    if error.code.name == "NOT_LEADER_OR_FOLLOWER" and topic_id is not None:
        known = broker.image.partition(topic_id, index)
        if known is not None:
            response.current_leader = response.CurrentLeader(leader_id=known.leader, leader_epoch=known.leader_epoch)
    return response
