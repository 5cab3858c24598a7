"""A parser for each protocol.  It follows the frames of one connection, and reports the events in them."""

from importlib import import_module

from mini_infra.testing.chaos.protocols.frames import Protocol


def parser_of(name: str) -> type[Protocol]:
    """Import the parser of amqp, http, kafka, postgres or redis.  Some load a server's tables, which takes a moment."""
    parser: type[Protocol] = getattr(import_module(f"{__name__}.{name}"), name.capitalize())
    return parser
