"""The process that holds the relays of one server or cluster.  It starts only for tests that ask for relays.

    client ──▶ relay ──▶ node ──▶ relay ──▶ another node
             (link.py)          (tooling/processes/links.py)

The relays are not threads of the test, so they go on while it computes, stands in a debugger, or fakes the clock.
"""

import asyncio
import sys
import threading
from collections.abc import Callable
from typing import Any

from mini_infra.testing.remote import answer_requests
from tooling.processes.links import Links
from tooling.processes.relays import Relay


class Network:
    """The test process calls the public methods by name."""

    def __init__(self) -> None:
        self._links = Links()
        self._for_clients: dict[str, Relay] = {}

    def clear(self, relayed: bool) -> None:
        """Close the relays between nodes.  If `relayed` is false, the next nodes will dial each other directly."""
        self._links.close()
        self._links = Links(relayed)

    def links(self, method: str, *arguments: object) -> Any:
        """Call a method of the links between the nodes."""
        return getattr(self._links, method)(*arguments)

    def sides(self) -> dict[str, int]:
        """Return the nodes that are isolated.  Those with the same number reach each other."""
        return self._links.sides

    def set_running(self, node: str, running: bool) -> None:
        """Let the relays to a node accept connections if it runs, and refuse them otherwise."""
        self._links.set_running(node, running)
        if relay := self._for_clients.get(node):
            relay.listen() if running else relay.refuse()

    def add_relay(self, node: str, port: int, target_port: int) -> None:
        """Put a relay for clients on `port`, unless it is there already.  Raises OSError."""
        if node not in self._for_clients or self._for_clients[node].port != port:
            self.remove_relay(node)
            relay = self._new_relay(node, target_port)
            relay.port = port
            relay.bind()
            self._for_clients[node] = relay

    def _new_relay(self, node: str, target_port: int) -> Relay:
        return Relay(target_port)

    def remove_relay(self, node: str) -> None:
        if relay := self._for_clients.pop(node, None):
            relay.close()

    def delay(self, node: str, delay_ms: float) -> None:
        self._for_clients[node].delay_s = delay_ms / 1000

    def relay(self, node: str, *methods: str) -> None:
        """Call these methods of the relay between a node and its clients."""
        for method in methods:
            getattr(self._for_clients[node], method)()


def on_a_thread(network: Network) -> Callable[..., Any]:
    """Start an event loop on a thread, and return a function that calls a method of `network` there."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()

    async def call(method: str, *arguments: object) -> Any:
        return getattr(network, method)(*arguments)

    return lambda *request: asyncio.run_coroutine_threadsafe(call(*request), loop).result()


def main(owner: str) -> None:
    """Run the relays, and answer requests until the process `owner` is gone."""
    answer_requests(int(owner), on_a_thread(Network()))


if __name__ == "__main__":
    main(*sys.argv[1:])
