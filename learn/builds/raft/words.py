"""Events in a few words, for the report and the page."""

from .judge import terms_of
from .protocol import Event, Message, Read, Write


def describe(event: Event) -> str:
    match event:
        case Write():
            return f"write {event.value} to {event.key}, id {event.id}"
        case Read():
            return f"read {event.key}, id {event.id}"
        case Message():
            return f"{event.kind} from node {event.source}, {content_of(event)}"
    return event


def content_of(message: Message) -> str:
    match message.kind:
        case "request_vote":
            content = f"my log ends at {message.position}"
        case "request_vote_reply":
            content = "granted" if message.is_yes else "refused"
        case "append_entries":
            content = f"{terms_of(message.entries)} after {message.position}, commit {message.leader_commit}"
        case "install_snapshot":
            content = f"up to {message.position}"
        case _:
            content = f"matches up to {message.match_index}" if message.is_yes else "refused"
    if message.original:
        content += f", shortened from {terms_of(message.original.entries)}"
    return f"term {message.term}: {content}"
